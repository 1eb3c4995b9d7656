# boot.sh ROOT ACCOUNT: the first process of a minimal system. It runs until its input closes.
set -eu
[ $$ = 1 ] || { echo "this script must run in new namespaces: use scripts/fresh-host" >&2; exit 1; }
mount --bind "$1" "$1"
cd "$1"
hostname fresh
ip link set lo up
mount -t proc proc proc
mount -t sysfs sysfs sys
mount --rbind /sys/fs/cgroup sys/fs/cgroup

if [ "$2" = root ]; then
  mount --bind /dev dev  # Loop devices appear while the tests run.
else
  mount -t tmpfs -o mode=755 tmpfs dev
  mkdir dev/pts dev/shm
  for device in null zero full random urandom tty ptmx fd stdin stdout stderr; do
    cp -a "/dev/$device" dev
  done
fi
if [ "$2" = user ]; then
  mkdir dev/net
  mknod -m 666 dev/net/tun c 10 200
  mknod -m 666 dev/fuse c 10 229
fi
mount -t devpts -o ptmxmode=666 devpts dev/pts
mount -t tmpfs tmpfs dev/shm

init='import signal, sys; signal.signal(signal.SIGCHLD, signal.SIG_IGN); sys.stdin.read()'
if [ "$2" = container ]; then
  init='import sys; sys.stdin.read()'  # As in `docker run`, no process reaps orphans.
  mount -o remount,size=64m dev/shm
  for path in proc/sys etc/hosts etc/resolv.conf; do mount --bind "$path" "$path"; done
  for path in proc/sys $(findmnt --submounts --list --noheadings --output TARGET "$PWD/sys"); do
    mount -o remount,bind,ro "$path"
  done
fi

# After chroot, the kernel would refuse to create user namespaces.
pivot_root . mnt
umount --no-mtab --lazy /mnt
echo ready
exec /usr/bin/python3 -c "$init"
