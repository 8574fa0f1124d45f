#!/bin/bash
# host.sh HOST [COMMAND]: a root shell on a running host of the site in this directory.
# host.sh --power off|on HOST: its power button, while the site is held.
# The lab also calls it with --boot, which continues with --fork and --init in the host's new namespaces.
set -euo pipefail
site=$(dirname "$(realpath "$0")")
cd /
# The hosts share this machine's kernel: its clock, modules, devices and log are not theirs.
confined=(setpriv --bounding-set=-sys_time,-sys_module,-sys_rawio,-sys_boot,-syslog,-wake_alarm,-audit_control,-audit_read)

# boot HOST: the units allow nice -10, but raising that limit needs a capability that containers lack.
boot() {
	local cgroup
	while read -r cgroup; do echo $$ >"$cgroup/cgroup.procs"; done <"$site/$1/cgroups"
	echo $$ >"$site/$1/pid"
	renice -n -10 $$ >/dev/null || true
	exec unshare --cgroup "$site/host.sh" --fork "$1"
}

# fork HOST becomes the parent of process 1. It first leaves the host's root cgroup, because systemd
# can't enable the memory controller there while it has a process, and can't move this one.
fork() {
	local scope
	scope=$(head -1 "$site/$1/cgroups")/init.scope
	mkdir "$scope"
	echo $$ >"$scope/cgroup.procs"
	exec unshare --mount --uts --ipc --pid --fork --kill-child "$site/host.sh" --init "$1"
}

init() {
	local dir=$site/$1 setting device name source
	mount -t overlay disk -o "lowerdir=$(<"$dir/layers"),upperdir=$dir/disk,workdir=$dir/work,redirect_dir=on" "$dir/root"
	cd "$dir/root"
	# Voters warn about an overlay, because in a container it doesn't last.
	[[ -d $dir/lib ]] || cp -a var/lib "$dir/lib"
	mount --bind "$dir/lib" var/lib
	mount -t proc proc proc
	mount -t tmpfs -o mode=755 dev dev
	for device in null zero full random urandom tty fuse; do cp -a "/dev/$device" dev/; done
	cp -a /dev/null dev/kmsg
	mkdir dev/pts
	mount -t devpts -o newinstance,ptmxmode=666,gid=5,mode=620 devpts dev/pts
	ln -s pts/ptmx dev/ptmx
	# Only the network's settings belong to the host. The kubelet insists on three others, so it is
	# shown files with those values. Each boot gets its own ID in the same way.
	mount --bind proc/sys/net proc/sys/net
	mount --rbind proc/sys proc/sys
	mount -o remount,bind,ro proc/sys
	for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1 \
		"kernel/random/boot_id=$(<proc/sys/kernel/random/uuid)"; do
		echo "${setting#*=}" >"$dir/${setting//\//.}"
		mount --bind "$dir/${setting//\//.}" "proc/sys/${setting%=*}"
	done
	mount -t sysfs -o ro sysfs sys # read-only also tells networkd not to wait for udev
	mount -t cgroup2 cgroup2 sys/fs/cgroup
	for source in "$site"/lab/*; do
		name=lab/${source##*/}
		mkdir -p "$name"
		mount --bind "$source" "$name"
		[[ $name == lab/share || $name == lab/nas ]] || mount -o remount,bind,ro "$name"
	done
	pivot_root . mnt
	umount --lazy /mnt
	mount --make-rshared /
	# In a PID namespace, CAP_SYS_BOOT only terminates process 1, and that is how a host reboots.
	exec env -i container=lab "${confined[@]/-sys_boot,/}" /lib/systemd/systemd
}

enter() {
	local dir=$site/$1 parent init
	shift
	parent=$(<"$dir/pid")
	init=$(cat "/proc/$parent/task/$parent/children")
	echo $$ >"$(head -1 "$dir/cgroups")/init.scope/cgroup.procs"
	# A shutdown briefly stops all of the host's processes. As the command's parent, nsenter would then
	# stay stopped, and the host's process 1 can't exit until the command is reaped. timeout, here
	# without a limit, keeps waiting, and passes on signals and the exit status.
	exec nsenter --target "${init% }" --all --no-fork timeout --foreground 0 \
		env -i -C /root HOME=/root TERM="${TERM:-dumb}" LANG=C.UTF-8 \
		PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin "${confined[@]}" bash ${1+-e -o pipefail -c "$*"}
}

case ${1:?usage: host.sh HOST [COMMAND]} in
--boot) boot "$2" ;;
--fork) fork "$2" ;;
--init) init "$2" ;;
--power)
	[[ $# == 3 && $2 =~ ^(off|on)$ ]] || { echo "usage: host.sh --power off|on HOST" >&2; exit 2; }
	echo "$2" >"$site/$3/button"
	;;
*) enter "$@" ;;
esac
