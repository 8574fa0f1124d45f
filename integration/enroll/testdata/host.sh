#!/usr/bin/env bash
# host.sh PACKAGES DIR NAME: the first process of a host, in new namespaces. It lays the unpacked
# packages over this machine's files, and keeps all changes in memory, below DIR.
set -euo pipefail
packages=$1 dir=$2
[[ $$ == 1 ]] || { echo "host.sh needs namespaces of its own" >&2; exit 1; }

hostname "$3"
mount -t tmpfs changes "$dir"
for top in etc usr; do
	mkdir "$dir/$top" "$dir/$top.work"
	mount -t overlay host -o "lowerdir=$packages/$top:/$top,upperdir=$dir/$top,workdir=$dir/$top.work" "/$top"
done
for top in /run /var/lib /var/log; do
	mount -t tmpfs -o mode=755 empty "$top"
done
rm -rf /etc/kineshim /etc/raftwitness /etc/rancher

# These steps replace the packages' installation scripts.
[[ ! -d $packages/lib/ufw ]] || cp -r "$packages/lib/ufw" /usr/lib
cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw
cp /usr/share/polkit-1/actions/org.fedoraproject.FirewallD1.{server.policy.choice,policy}
for program in ip{,6}tables{,-restore,-save}; do
	ln -sf xtables-legacy-multi "/usr/sbin/$program"
done

ip link set lo up
echo 0 >/proc/sys/net/ipv4/icmp_ratemask # the probes of UDP ports wait for ICMP
mkdir /run/dbus
dbus-daemon --system

echo booted
exec sleep infinity
