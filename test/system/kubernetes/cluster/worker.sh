#!/usr/bin/env bash
# Runs a Kubernetes node, with containerd, runc and a kubelet, in the current network namespace.
#
# Usage: worker.sh NUMBER
set -euo pipefail
number=$1 name=worker-$1 state=$STATE/worker-$1
# Version 1 of cgroups has a hierarchy per controller, and version 2 has one for all.
v1_controllers=$(sed -n 's/^[1-9][0-9]*:\([^:]*\):.*/\1/p' /proc/self/cgroup)

# A kubelet takes over the cgroups that it sees, so each gets its own and a namespace rooted there.
enter_cgroup() {
  local group=${1%/}/$CGROUP-$number
  mkdir "$group"
  if [[ $group == */cpuset/* ]]; then
    for file in cpuset.cpus cpuset.mems; do cat "$1/$file" >"$group/$file"; done
  fi
  echo $$ >"$group/cgroup.procs"
}

if [ $$ != 1 ]; then
  for controller in $v1_controllers; do
    enter_cgroup "/sys/fs/cgroup/${controller#name=}$(sed -n "s/^[0-9]*:$controller://p" /proc/self/cgroup)"
  done
  [ -n "$v1_controllers" ] || enter_cgroup /sys/fs/cgroup
  exec unshare --mount --pid --uts --ipc --cgroup --kill-child --mount-proc "$0" "$@"
fi

umount --recursive --lazy /sys/fs/cgroup
if [ -n "$v1_controllers" ]; then
  mount -t tmpfs none /sys/fs/cgroup
  for controller in $v1_controllers; do
    mount --mkdir -t cgroup -o "${controller/name=/none,name=}" cgroup "/sys/fs/cgroup/${controller#name=}"
  done
else
  mount -t cgroup2 none /sys/fs/cgroup
  # A group that delegates controllers may not have processes itself.
  mkdir /sys/fs/cgroup/system
  echo $$ >/sys/fs/cgroup/system/cgroup.procs
  for controller in $(</sys/fs/cgroup/cgroup.controllers); do echo "+$controller" >/sys/fs/cgroup/cgroup.subtree_control; done
fi

mkdir -p "$state"/{lib,log,cni}
cd "$state"
# Settings under these paths belong to the whole machine. The kubelet insists on some values, so it sees copies.
for settings in /proc/sys/vm /proc/sys/kernel; do mount --bind -o ro "$settings" "$settings"; done
for setting in kernel/panic=10 kernel/panic_on_oops=1 vm/overcommit_memory=1; do
  echo "${setting#*=}" >"${setting#*/}"
  mount --bind "${setting#*/}" "/proc/sys/${setting%=*}"
done
mount -t tmpfs none /run
mount --bind lib /var/lib
mount --bind log /var/log
mount --make-rshared /

hostname "$name"
ip link set lo up
ip link set eth0 up
ip address add "10.77.$number.2/24" dev eth0
ip route add default via "10.77.$number.1"
echo 1 >/proc/sys/net/ipv4/ip_forward
cat >cni/pods.conflist <<END
{ "cniVersion": "0.4.0", "name": "pods", "plugins": [{ "type": "ptp",
  "ipam": { "type": "host-local", "subnet": "10.88.$number.0/24", "routes": [{ "dst": "0.0.0.0/0" }] } }] }
END

cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "$CNI_PATH"
conf_dir = "$state/cni"
END
containerd --config containerd.toml >"$STATE/logs/$name-containerd.log" 2>&1 &
until ctr version >/dev/null 2>&1; do sleep 1; done
ctr --namespace k8s.io images import "$STATE/images.tar"

# A claim that is deleted keeps its volume, so each replacement needs another.
for volume in "$name"-{a,b,c}; do
  mkdir "$volume"
  cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: $volume }
spec:
  storageClassName: local
  capacity: { storage: 20Gi }
  accessModes: [ReadWriteOnce]
  local: { path: $state/$volume }
  nodeAffinity:
    required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: In, values: [$name] }] }] }
END
done | kubectl create --filename -

cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
volumePluginDir: $state/plugins
clusterDNS: [10.77.0.1]
clusterDomain: cluster.local
resolvConf: ""
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
# The rest lets it share a machine that was not prepared for Kubernetes.
featureGates: { KubeletInUserNamespace: true }
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
makeIPTablesUtilChains: false
imageGCHighThresholdPercent: 100
evictionHard: { nodefs.available: 1% }
END
kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.77.$number.2" \
  --node-labels "topology.kubernetes.io/zone=zone-$((number % 3))"
