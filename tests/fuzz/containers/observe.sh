#!/bin/sh
# The program of the generated pods. It prints what it observes, one NAME=VALUE per line.
set -f
can() { name=$1; shift; if "$@" >/dev/null 2>&1; then echo "$name=yes"; else echo "$name=no"; fi; }
write() { true >>"$1"; }
open() { true <"$1"; }
show() { echo "$1=$(cat "$2" 2>/dev/null)"; }

process() {
  echo "user.ids=$(id -u):$(id -g)"
  echo "user.groups=$(id -G)"
  echo "process.directory=$PWD"
  echo "process.umask=$(umask)"
  can process.terminal test -t 3 3>&2
  while read -r name value; do
    case $name in
      Cap*) echo "capabilities.${name%:}=$value" ;;
      NoNewPrivs: | Seccomp:) echo "security.${name%:}=$value" ;;
    esac
  done </proc/$$/status
  sed -n 's/^Sig\(Blk\|Ign\):./signals.\1=/p' /proc/self/status
  env | sed 's/^/environment./'
  show host.oom-score /proc/$$/oom_score_adj
  sed -n 's/^Max \(.\{21\}\) *\([^ ]*\) *\([^ ]*\).*/host.limits.\1=\2 \3/p' /proc/$$/limits
  echo "host.cgroup-namespace=$(grep -vc ':/$' /proc/$$/cgroup | sed 's/^[1-9].*/no/')"
}

files() {
  echo "process.arguments=$*"
  echo "process.hostname=$(hostname)"
  can process.is-init test $$ = 1
  echo "process.stdin=$(stat -Lc %F /proc/$$/fd/0)"
  for path in / /etc /tmp /dev /dev/shm /data /work /volume /volume/file /volume/inner /sub \
    /etc/hosts /etc/hostname /etc/resolv.conf /dev/termination-log; do
    [ -e $path ] || continue
    paths="$paths $path"
    if [ -d $path ]; then file=$path/$POD; else file=$path; fi
    error=$(write $file 2>&1) && error=yes
    echo "write.$path=${error##*: }"
  done
  rm -f /dev/shm/$POD # With hostIPC, it would outlast the pod.
  stat -Lc 'owner.%n=%u:%g
mode.%n=%A' $paths
  show content./volume/file /volume/file
  show content./data/seed /data/seed
  show content./etc/hostname /etc/hostname
  sed 's/^[^ ]* [^ ]* [^ ]* [^ ]* \([^ ]*\) \([^ ]*\).* - \([^ ]*\).*/mounts.\1=\3,\2/' /proc/$$/mountinfo
  find /dev/ -mindepth 1 \( -name pts -o -name shm -o -name mqueue \) -prune -o \
    \( -type c -o -type b -o -type l \) -exec stat -c 'devices.%n=%F %t:%T' {} +
  echo "size./dev/shm=$(($(stat -fc '%b * %S' /dev/shm)))"
  can host.may.open-device open /dev/loop-control
  can may.write-stdout write /dev/stdout
  can may.chown chown 7:7 /work/$POD
  can may.mknod mknod /work/node c 1 3
  can host.may.use-own-node write /work/node
  can may.chroot chroot / true
  can may.mount mount -t tmpfs none /home
  show sysctl.ports /proc/sys/net/ipv4/ip_unprivileged_port_start
  show sysctl.ping /proc/sys/net/ipv4/ping_group_range
  show sysctl.shm /proc/sys/kernel/shm_rmid_forced
}

# Programs look for their limits below the path in /proc/self/cgroup, and then at the top.
limits() {
  top=/sys/fs/cgroup
  if [ -d $top/memory ]; then
    show limit.memory $top/memory/memory.limit_in_bytes
    show limit.cpu $top/cpu/cpu.cfs_quota_us
    show host.cpu-weight $top/cpu/cpu.shares
    show host.swap $top/memory/memory.memsw.limit_in_bytes
    show host.pids $top/pids/pids.max
  else
    own=$top$(sed -n 's/^0:://p' /proc/$$/cgroup)
    show limit.memory $own/memory.max
    show limit.cpu $own/cpu.max
    show host.cpu-weight $own/cpu.weight
    show host.swap $own/memory.swap.max
    show host.pids $own/pids.max
  fi
}

finish() {
  case $ENDING in
    memory) exec dd if=/dev/zero of=/dev/null bs=200M ;;
    message) echo goodbye >/dev/termination-log ;;
  esac
  exit "$CODE"
}

case $1 in
  exec) process ;;
  # The client disconnects from this command. Its processes create files if they survive that.
  # The job ignores SIGHUP, as it would under nohup.
  abandoned)
    sh -c 'trap "" HUP; echo >/work/started; until [ -e /work/ask ]; do sleep 0.2; done; echo >/work/job' >/dev/null 2>&1 &
    until [ -e /work/started ]; do sleep 0.05; done
    echo $$ $! >/work/abandoned
    echo started
    until [ -e /work/ask ]; do sleep 0.2; done
    echo >/work/command ;;
  survivors)
    read -r command job </work/abandoned
    echo >/work/ask
    while [ ! -e /work/command ] && [ -e /proc/$command/cwd ]; do sleep 0.05; done
    while [ ! -e /work/job ] && [ -e /proc/$job/cwd ]; do sleep 0.05; done
    can disconnect.command test -e /work/command
    can disconnect.job test -e /work/job ;;
  finish) read -r main </work/main; kill -USR2 $main ;;
  *)
    process
    files "$@"
    limits
    trap 'exit 15' TERM
    trap 'exit 10' USR1
    trap finish USR2
    echo $$ >/work/main
    echo observed
    sleep 9999 &
    wait ;;
esac
