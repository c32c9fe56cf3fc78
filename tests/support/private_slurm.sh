#!/bin/bash
# Runs a Slurm cluster until its standard input closes. private_slurm.py starts it, as process 1 of new namespaces.
#   private_slurm.sh HOME DIRECTORY...
# HOME becomes /srv on all nodes, and each DIRECTORY stays at its path. The nodes n1 and n2 have two CPUs and two
# stand-in GPUs, their own addresses, process IDs and temporary directories, and no route to the outside.
set -eu
[ $$ = 1 ] || { echo 'this script needs its own namespaces' >&2; exit 2; }
umask 022
uid=$(stat -c %u "$1")
mount --bind "$1" /srv
shift
cd /
mount -t tmpfs -o mode=755 none /run
mkdir /run/munge /run/slurm /run/etc /run/overlay
for directory; do
    mkdir -p "/run/shared$directory"
    mount --rbind -o ro "$directory" "/run/shared$directory"
done

# mount_node DIRECTORY...: mount empty temporary directories, and make each DIRECTORY reachable for the user.
mount_node() {
    for temporary in /tmp /var/tmp /dev/shm; do
        mount -t tmpfs none $temporary
    done
    for directory; do
        parent=$(dirname "$directory")
        while [ "$parent" != / ]; do
            if [ -d "$parent" ] && [ -z "$(find "$parent" -maxdepth 0 -perm -o+x)" ]; then
                mount -t tmpfs -o mode=755 none "$parent"    # hides a private parent, such as /root
            fi
            parent=$(dirname "$parent")
        done
        mkdir -p "$directory"
        mount --rbind "/run/shared$directory" "$directory"
    done
}
export -f mount_node
mount_node "$@"

printf '%s: files\n' passwd group hosts >/run/etc/nsswitch.conf
printf '%s\n' root:x:0:0::/root:/bin/sh "user:x:$uid:$uid::/srv:/bin/bash" >/run/etc/passwd
printf '%s\n' root:x:0: "user:x:$uid:" >/run/etc/group
printf '%s\n' '127.0.0.1 localhost' '10.9.0.100 login' '10.9.0.1 n1' '10.9.0.2 n2' >/run/etc/hosts
mkdir /run/etc/slurm
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/overlay none /etc
mount -t tmpfs -o mode=755 none /etc/slurm
hostname login
ip link set lo up
ip link add hub up type bridge
ip address add 10.9.0.100/24 dev hub

cat >/etc/slurm/slurm.conf <<END
ClusterName=test
SlurmctldHost=login
StateSaveLocation=/run/slurm/state
SlurmdSpoolDir=/run/slurm/%n
SlurmdPidFile=/run/slurm/%n.pid
ProctrackType=proctrack/linuxproc
TaskPlugin=task/affinity
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
DefMemPerCPU=2000
SlurmdParameters=config_overrides
SchedulerParameters=batch_sched_delay=0,sched_interval=2
MessageTimeout=60
# A requeued job waits this long, by default for two minutes.
AuthInfo=cred_expire=30
MailProg=/bin/true
ReturnToService=2
GresTypes=gpu
NodeName=n[1-2] CPUs=2 RealMemory=8000 Gres=gpu:2
PartitionName=main Nodes=ALL Default=YES
END
echo CgroupPlugin=cgroup/v1 >/etc/slurm/cgroup.conf    # unused, but the other plugin would need systemd
echo 'Name=gpu File=/run/gpu[0-1]' >/etc/slurm/gres.conf
ln -s /dev/null /run/gpu0
ln -s /dev/zero /run/gpu1

mungekey --keyfile /run/munge/key
munged --force --key-file /run/munge/key --log-file /run/munge/log --seed-file /run/munge/seed
slurmctld -D >/run/slurm/login.log 2>&1 &
for index in 1 2; do
    node=n$index
    ip netns add $node
    ip link add $node up master hub type veth peer name eth0 netns $node
    ip -n $node address add 10.9.0.$index/24 dev eth0
    ip -n $node link set lo up
    ip -n $node link set eth0 up
    # The shell stays as process 1, which collects orphans.
    nsenter --net=/run/netns/$node unshare --uts --pid --fork --mount-proc env --default-signal \
        bash -ec 'hostname $0; mount_node "$@"; slurmd -D; exit' $node "$@" >/run/slurm/$node.log 2>&1 &
done
until [ "$(sinfo --noheader --states idle --format %D 2>/dev/null)" = 2 ]; do
    [ $SECONDS -lt 120 ] || { tail /run/slurm/*.log >&2; exit 1; }
    sleep 0.5
done
echo ready
read -r || true    # the kernel then ends every process of the namespace
