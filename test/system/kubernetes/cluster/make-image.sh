#!/usr/bin/env bash
# Writes an archive with two images: Highwater, and the one that holds a pod's namespaces open.
# The first has the layout of deploy/Dockerfile, but this machine's Node and shell instead of a base
# image, so that no registry is needed. `npm run suite -- image` tests the Dockerfile itself.
#
# Usage, in a compiled checkout: make-image.sh ARCHIVE
set -euo pipefail
archive=$1 work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
version=$(node -p 'require("./package.json").version')
executable=/opt/highwater/$(node -p 'require("./package.json").bin.highwater')
mkdir -p "$root"/{opt/highwater,usr/bin,etc,tmp,var/lib/highwater}

ln -s usr/bin "$root/bin"
cp "$(node -p process.execPath)" "$root/usr/bin/node"
for program in sh env cat sleep flock; do cp -L "$(type -P "$program")" "$root/usr/bin"; done
libraries=$(ldd "$root"/usr/bin/* | grep -oE '\s/[^ ]+' | sort -u)
# Native modules also link to these parts of the C library.
libc=$(dirname "$(grep -m 1 -oE '/.*/libc\.so.*' <<<"$libraries")")
for library in $libraries "$libc"/lib{rt.so.1,dl.so.2,pthread.so.0,util.so.1}; do
  # The image has no ld.so.cache, so only the loader itself may be outside the C library's directory.
  [[ $library == */ld-* ]] && target=$library || target=$libc/${library##*/}
  install -D "$library" "$root$target"
done
echo 'node:x:1000:1000::/tmp:/bin/sh' >"$root/etc/passwd"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"

node -p 'Object.entries(require("./package-lock.json").packages)
  .filter(([path, { dev }]) => path && !dev && fs.existsSync(path)).map(([path]) => path).join("\n")' |
  tar --create package.json dist proto/schema --files-from - | tar --extract --directory "$root/opt/highwater"
chmod +x "$root$executable"
ln -s "$executable" "$root/usr/bin/highwater"

cd "$work"
tar --create --file layer.tar --directory root .
digest=$(sha256sum layer.tar | cut -d ' ' -f 1)
describe_image() {
  echo "{ \"architecture\": \"$(dpkg --print-architecture)\", \"os\": \"linux\", \"config\": $1,
    \"rootfs\": { \"type\": \"layers\", \"diff_ids\": [\"sha256:$digest\"] } }"
}
describe_image '{ "User": "node", "Env": ["PATH=/usr/bin", "NODE_ENV=production"], "WorkingDir": "/opt/highwater",
  "Entrypoint": ["highwater"], "Cmd": ["server"] }' >highwater.json
describe_image '{ "Entrypoint": ["/usr/bin/sleep", "infinity"] }' >pause.json
cat >manifest.json <<END
[{ "Config": "highwater.json", "RepoTags": ["highwater:$version"], "Layers": ["layer.tar"] },
 { "Config": "pause.json", "RepoTags": ["pause:1"], "Layers": ["layer.tar"] }]
END
tar --create --file "$archive" manifest.json highwater.json pause.json layer.tar
