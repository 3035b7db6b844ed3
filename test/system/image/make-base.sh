#!/bin/sh
# Makes a stand-in for the official Node image, for machines that cannot reach a container registry:
# a minimal Debian of the Dockerfile's release, with this machine's Node, npm and CA certificates, and a
# user called node.
#
# Usage, as root on Debian: test/system/image/make-base.sh [IMAGE]
set -eu
image=${1:-localhost/highwater-base}
# Overlay mounts are often unavailable inside a container. The image test has the same default.
export STORAGE_DRIVER="${STORAGE_DRIVER:-vfs}"

for tool in buildah debootstrap; do
  command -v "$tool" >/dev/null || { echo "$tool is missing; run: apt-get install $tool" >&2; exit 1; }
done

container=$(buildah from scratch)
trap 'buildah rm "$container" >/dev/null' EXIT
root=$(buildah mount "$container")

release=$(sed -n 's/^ARG BASE_IMAGE=.*-\(.*\)-slim$/\1/p' "$(dirname "$0")/../../../deploy/Dockerfile")
debootstrap --variant=minbase --include=libatomic1 "$release" "$root"
rm -rf "${root:?}"/var/cache/apt "$root"/var/lib/apt/lists "$root"/usr/share/doc "$root"/usr/share/locale
chroot "$root" useradd --uid 1000 --create-home node

install -D "$(node -p process.execPath)" "$root/usr/local/bin/node"
mkdir -p "$root/usr/local/lib/node_modules"
cp -RL "$(dirname "$(realpath "$(command -v npm)")")/.." "$root/usr/local/lib/node_modules/npm"
ln -s ../lib/node_modules/npm/bin/npm-cli.js "$root/usr/local/bin/npm"
certificates=/etc/ssl/certs/ca-certificates.crt
install -D -m 0644 "$certificates" "$root$certificates"

buildah config --env PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
  --env "NODE_EXTRA_CA_CERTS=$certificates" "$container"
buildah run --isolation chroot "$container" npm --version
buildah commit --quiet "$container" "$image"
echo "Made $image. Test with: BASE_IMAGE=$image npm run suite -- image"
