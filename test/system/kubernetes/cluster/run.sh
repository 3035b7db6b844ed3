#!/usr/bin/env bash
# Runs a Kubernetes cluster in private namespaces until standard input ends. The first line of output
# is the ID of a process in the control plane's namespaces.
#
# Run it as root, with these variables:
#   STATE       a directory that holds images.tar, and receives all files and logs
#   KUBECONFIG  the file to which the credentials are written
#   CNI_PATH    the directory of the network plugins
set -euo pipefail
cgroup=highwater-test-$$

# The cgroups of the workers are the only trace outside the namespaces and the directory.
clean_up() {
  kill -KILL "$control_plane" 2>/dev/null || true
  for _ in $(seq 100); do
    find /sys/fs/cgroup -depth -type d -path "*/$cgroup-*" -exec rmdir {} + 2>/dev/null && return
    sleep 0.2
  done
  echo "could not remove the cgroups called $cgroup-*" >&2
}

CGROUP=$cgroup unshare --net --mount --pid --uts --ipc --kill-child --mount-proc "$(dirname "$0")/control-plane.sh" >&2 &
control_plane=$!
disown
trap clean_up EXIT
echo "$control_plane"
cat >/dev/null
