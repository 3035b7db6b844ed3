# One node. Built from the repository's root: docker build -f deploy/Dockerfile -t highwater .
FROM node:22-bookworm-slim AS build
WORKDIR /src
COPY package.json package-lock.json ./
RUN npm ci
COPY . .
RUN npm run build && npm prune --omit=dev

FROM node:22-bookworm-slim
ENV NODE_ENV=production
WORKDIR /opt/highwater
COPY --from=build /src/package.json ./
COPY --from=build /src/node_modules ./node_modules
COPY --from=build /src/dist ./dist
COPY --from=build /src/proto/schema ./proto/schema
# The pages of the dashboard; its modules are in dist.
COPY --from=build /src/client/console/*.html /src/client/console/*.css /src/client/console/*.svg ./client/console/
RUN install -d -o node -g node -m 0700 /var/lib/highwater
USER node
VOLUME /var/lib/highwater
ENV HIGHWATER_DATA=/var/lib/highwater
# gRPC for clients, the peer link, HTTP for health, metrics and the dashboard.
EXPOSE 9092 9093 9094
# A stopping node hands its leaderships over first.
STOPSIGNAL SIGTERM
# Not /readyz: whoever restarts by this would end a node that waits for the others, or reads its logs.
# With TLS the port speaks HTTPS, under a name that is not 127.0.0.1; nothing secret is sent, so nothing is verified.
HEALTHCHECK --interval=5s --timeout=2s --start-period=10s \
  CMD ["node", "--no-warnings", "-e", "process.env.NODE_TLS_REJECT_UNAUTHORIZED = '0'; const ask = (scheme) => fetch(scheme + '://127.0.0.1:9094/healthz'); ask('http').catch(() => ask('https')).then((r) => process.exit(r.ok ? 0 : 1), () => process.exit(1))"]
ENTRYPOINT ["node", "dist/broker/main/highwater.cjs"]
CMD ["server"]
