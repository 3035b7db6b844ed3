# Image of one node. Build from the repository root: docker build -f deploy/Dockerfile -t highwater .
# Another base needs Node, npm, glibc and a user called node with ID 1000.
ARG BASE_IMAGE=node:26-trixie-slim

FROM ${BASE_IMAGE} AS build
WORKDIR /src
COPY package.json package-lock.json ./
RUN npm ci
COPY . .
RUN npm run build && chmod +x dist/tools/cli/highwater.cjs
# Keep the optional package that remote storage needs for IAM roles, at its locked version.
RUN aws=@aws-sdk/credential-provider-node \
  && npm pkg delete "devDependencies.$aws" "peerDependencies.$aws" \
  && npm pkg set "dependencies.$aws=*" \
  && npm prune --omit=dev

FROM ${BASE_IMAGE}
ENV NODE_ENV=production
WORKDIR /opt/highwater
COPY --from=build /src/package.json ./
COPY --from=build /src/node_modules ./node_modules
COPY --from=build /src/dist ./dist
COPY --from=build /src/proto/schema ./proto/schema
RUN ln -s /opt/highwater/dist/tools/cli/highwater.cjs /usr/local/bin/highwater
RUN install -d -o node -g node -m 0700 /var/lib/highwater
USER node
VOLUME /var/lib/highwater
ENV HIGHWATER_DATA=/var/lib/highwater
# Clients (gRPC and Kafka's protocol), peer link, and HTTP (health, metrics, web console).
EXPOSE 9092 9093 9094
# Triggers a controlled shutdown, which transfers leadership first.
STOPSIGNAL SIGTERM
# Check /healthz, not /readyz: a node that is waiting for its peers or recovering logs must not be restarted.
# With TLS, the certificate does not cover 127.0.0.1. The check sends no secrets, so it skips verification.
HEALTHCHECK --interval=5s --timeout=2s --start-period=10s \
  CMD ["node", "--no-warnings", "-e", "process.env.NODE_TLS_REJECT_UNAUTHORIZED = '0'; const ask = (scheme) => fetch(scheme + '://127.0.0.1:9094/healthz'); ask('http').catch(() => ask('https')).then((r) => process.exit(r.ok ? 0 : 1), () => process.exit(1))"]
ENTRYPOINT ["highwater"]
CMD ["server"]
