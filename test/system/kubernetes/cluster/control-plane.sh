#!/usr/bin/env bash
# The first process in the cluster's namespaces. It starts the control plane, DNS and four workers.
#
# Its network namespace is the router between the workers, and the place where the tests' clients run.
# Worker N has the address 10.77.N.2, and its pods are in 10.88.N.0/24.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
address=10.77.0.1
cd "$STATE"

start() { "$@" >"logs/$1.log" 2>&1 & }

# Settings under these paths belong to the whole machine, and must not change.
for settings in /proc/sys/vm /proc/sys/kernel; do mount --bind -o ro "$settings" "$settings"; done
mount -t tmpfs none /run
# The file is often a link into /run.
[ -e /etc/resolv.conf ] || install -D /dev/null "$(realpath -m /etc/resolv.conf)"
echo "nameserver $address" >resolv.conf
mount --bind resolv.conf /etc/resolv.conf

ip link set lo up
ip link add eth0 up type veth peer name unused
ip link set unused up
ip address add "$address/24" dev eth0
ip route add default dev eth0
echo 1 >/proc/sys/net/ipv4/ip_forward

mkdir logs
openssl genrsa -out accounts.key 2048 2>/dev/null
echo 'secret,admin,1,system:masters' >tokens
install -m 600 /dev/stdin "$KUBECONFIG" <<END
apiVersion: v1
kind: Config
current-context: test
clusters: [{ name: test, cluster: { server: "https://$address:6443", insecure-skip-tls-verify: true } }]
users: [{ name: test, user: { token: secret } }]
contexts: [{ name: test, context: { cluster: test, user: test, namespace: streams } }]
END
start etcd --data-dir etcd --unsafe-no-fsync
# The watch cache needs a newer etcd than conda-forge has.
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --watch-cache=false --advertise-address $address --cert-dir certificates \
  --token-auth-file tokens --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP \
  --service-account-issuer https://kubernetes.test --service-account-key-file accounts.key \
  --service-account-signing-key-file accounts.key --feature-gates PodTopologyLabelsAdmission=true
until kubectl get --raw /readyz >/dev/null 2>&1; do sleep 1; done

start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false \
  --service-account-private-key-file accounts.key --flex-volume-plugin-dir plugins
start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false
# One proxy on the router serves all workers. Masquerading sends replies back through it.
start kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --masquerade-all --oom-score-adj 0 \
  --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
# The times are those of kubeadm. The rewrite does the job of ExternalDNS.
cat >Corefile <<END
. {
  bind $address
  rewrite stop {
    name regex (.*)\.streams\.example\.org {1}-external.streams.svc.cluster.local
    answer name (.*)-external\.streams\.svc\.cluster\.local {1}.streams.example.org
  }
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG test
    ttl 30
  }
  cache 30
}
END
start coredns -conf Corefile

kubectl create --filename - <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: local, annotations: { storageclass.kubernetes.io/is-default-class: "true" } }
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END

for number in 1 2 3 4; do
  name=worker-$number
  ip netns add $name
  ip link add $name up type veth peer name eth0 netns $name
  ip address add "10.77.$number.1/24" dev $name
  ip route add "10.88.$number.0/24" via "10.77.$number.2"
  nsenter --net=/run/netns/$name "$here/worker.sh" $number >logs/$name.log 2>&1 &
done
wait
