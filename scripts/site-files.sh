#!/usr/bin/env bash
# site-files.sh DIR: downloads what the site lab's hosts boot and run, once, into DIR. Run it as root.
#
#   debian/      Debian 12 with systemd-networkd and -resolved: the lower layer of every host's disk
#   postgres/    a second layer, with PostgreSQL installed but no cluster
#   runtime/     containerd, runc, CNI plugins and busybox, unpacked from Debian's packages
#   sqlite/      an image layer with busybox and sqlite3, from the same
#   kubernetes/  Kubernetes' programs, from conda-forge
#   addons/      Traefik and CoreDNS, from conda-forge
#   applications/  Gitea with git, and pgvector, from conda-forge; Miniflux, from Debian 13
#   gitea/       an image layer with that Gitea, laid out as its rootless image is
#   restic-newest  restic from conda-forge, for tests that replace Debian's with it
#   helm         Helm, from conda-forge
#   *.recipe     how each directory was created. It is created again when that changes
#   generation   changes whenever one of the directories is created, which invalidates the saved disks
#   stages/      the disks that tests have saved
set -euo pipefail

die() {
	printf 'site-files: %s\n' "$@" >&2
	exit 1
}

[[ $# == 1 ]] || die "usage: site-files.sh DIR"
((EUID == 0)) || die "run it as root"
dir=$(realpath -m "$1")
readonly dir kubernetes=1.34
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
mkdir -p "$dir"
[[ -O $dir ]] || die "$dir belongs to another user: choose another directory"
exec {lock}>"$dir/lock"
flock "$lock"

# recipe NAME [BASE] prints what the directory depends on. A layer fits only the base that it was built on.
recipe() {
	declare -f "make_$1"
	[[ -z ${2:-} ]] || stat -c %.Y "$dir/$2.recipe"
}

# once NAME [BASE] runs make_NAME on a new directory, unless an earlier run has completed the same recipe.
once() {
	if [[ -d $dir/$1 ]] && cmp -s <(recipe "$@") "$dir/$1.recipe"; then
		return
	fi

	echo "site-files: creating $dir/$1" >&2
	rm -rf "$dir/$1.recipe" "${dir:?}/$1" "$dir/$1.new" "$dir/generation"
	mkdir "$dir/$1.new"
	"make_$1" "$dir/$1.new" >"$dir/$1.log" 2>&1 &
	wait $! || die "that failed: see $dir/$1.log" # in the background, so that set -e applies to it
	mv "$dir/$1.new" "$dir/$1"
	recipe "$@" >"$dir/$1.recipe"
}

make_debian() {
	apt-get install -y debootstrap gpg apt-utils # the last two for make repository
	local packages=systemd,systemd-sysv,dbus,iproute2,iptables,libseccomp2,procps,sudo,curl,openssl,ca-certificates,cron
	debootstrap --variant=minbase --include="$packages" bookworm "$1" http://deb.debian.org/debian
	echo force-unsafe-io >"$1/etc/dpkg/dpkg.cfg.d/lab"
	echo 'Acquire::Languages "none";' >"$1/etc/apt/apt.conf.d/90lab"
	apt-config dump | grep -E '^Acquire::Check-(Valid-Until|Date) ' >>"$1/etc/apt/apt.conf.d/90lab" || true
	chroot "$1" apt-get update
	chroot "$1" apt-get install -y --no-install-recommends systemd-resolved
	cp --remove-destination /etc/resolv.conf "$1/etc" # for the downloads below. Each host links it to resolved
	chroot "$1" apt-get clean
	chroot "$1" update-alternatives --set iptables /usr/sbin/iptables-legacy
	chroot "$1" update-alternatives --set ip6tables /usr/sbin/ip6tables-legacy
	chroot "$1" systemctl enable systemd-networkd.service systemd-networkd-wait-online.service systemd-resolved.service
	# These need hardware, or would start at random times.
	chroot "$1" systemctl mask console-getty.service getty-static.service systemd-binfmt.service \
		systemd-pstore.service apt-daily.timer apt-daily-upgrade.timer fstrim.timer e2scrub_all.timer e2scrub_reap.service
	: >"$1/etc/machine-id" # each host generates its own
}

# in_layer DIR COMMANDS runs them in Debian, and leaves their changes in DIR.
in_layer() {
	mkdir -p "$dir/work/overlay" "$dir/work/root"
	# shellcheck disable=SC2016 # the inner shell expands them
	unshare --mount bash -euc '
		mount -t overlay layer -o "lowerdir=$1/debian,upperdir=$2,workdir=$1/work/overlay" "$1/work/root"
		chroot "$1/work/root" bash -euc "$3; apt-get clean"' - "$dir" "$@"
	rm -rf "$dir/work"
}

make_postgres() {
	in_layer "$1" '
		mkdir -p /etc/postgresql-common/createcluster.d
		echo "create_main_cluster = false" >/etc/postgresql-common/createcluster.d/lab.conf
		apt-get install -y --no-install-recommends postgresql-15
		rm /etc/postgresql-common/createcluster.d/lab.conf'
}

# from_debian DIR PACKAGE... unpacks them into DIR.
from_debian() {
	local deb
	chroot "$dir/debian" env -C /tmp apt-get download "${@:2}"
	for deb in "$dir"/debian/tmp/*.deb; do
		dpkg-deb --extract "$deb" "$1"
		rm "$deb"
	done
}

make_runtime() {
	from_debian "$1" containerd runc containernetworking-plugins busybox-static
}

make_sqlite() {
	from_debian "$1/root" busybox-static sqlite3 libsqlite3-0 libreadline8 libtinfo6 zlib1g libc6
	tar -C "$1/root" --exclude=gconv --exclude=share -cf "$1/layer.tar" .
	rm -r "$1/root"
}

# from_conda DIR PACKAGE... installs them into DIR/env.
from_conda() {
	command -v micromamba || { echo "install micromamba (https://mamba.readthedocs.io)"; return 1; }
	MAMBA_ROOT_PREFIX=$1/cache micromamba create -y -q -p "$1/env" --override-channels -c conda-forge "${@:2}"
}

make_kubernetes() {
	from_conda "$1" "kubernetes-server=$kubernetes" "kubernetes-node=$kubernetes" "kubernetes-client=$kubernetes"
	mv "$1"/env/bin/kube{-apiserver,-controller-manager,-scheduler,-proxy,let,ctl} "$1"
	rm -rf "$1/env" "$1/cache"
}

make_addons() {
	from_conda "$1" traefik=3.7 coredns
	mv "$1"/env/bin/{traefik,coredns} "$1"
	rm -rf "$1/env" "$1/cache"
}

make_applications() {
	from_conda "$1" gitea pgvector postgresql=15
	rm -rf "$1/cache"
	local apt=(-o Dir::Etc::SourceList=/tmp/trixie/sources.list -o Dir::State::Lists=/tmp/trixie -o Dir::Cache=/tmp/trixie)
	mkdir -p "$dir/debian/tmp/trixie/partial"
	echo "deb http://deb.debian.org/debian trixie main" >"$dir/debian/tmp/trixie/sources.list"
	chroot "$dir/debian" apt-get "${apt[@]}" --no-list-cleanup update
	chroot "$dir/debian" env -C /tmp/trixie apt-get "${apt[@]}" download miniflux
	dpkg-deb --extract "$dir"/debian/tmp/trixie/miniflux_*.deb "$1"
	rm -rf "$dir/debian/tmp/trixie"
}

make_gitea() {
	local root=$1/root applet
	from_debian "$root" busybox-static bash libtinfo6 git libpcre2-8-0 zlib1g libc6
	for applet in sh env cat basename dirname mkdir; do
		ln -s /bin/busybox "$root/usr/bin/$applet"
	done
	ln -s busybox "$root/bin/sh"
	mkdir -m 1777 "$root/tmp"
	echo git:x:1000:1000::/var/lib/gitea/git:/bin/bash >"$root/etc/passwd"
	install -D "$dir/applications/env/bin/gitea" "$root/app/gitea/gitea"
	install -D "$(dirname "${BASH_SOURCE[0]}")/../integration/site/gitea.sh" "$root/usr/local/bin/gitea"
	tar -C "$root" --exclude=gconv --exclude=doc --exclude=locale --exclude=man -cf "$1/layer.tar" .
	rm -r "$root"
}

once debian
once postgres debian
once runtime
once sqlite
once kubernetes
once addons
once applications
once gitea applications
restic=$("$(dirname "${BASH_SOURCE[0]}")/newest-restic.sh")
install --compare "$restic" "$dir/restic-newest"
helm=$("$(dirname "${BASH_SOURCE[0]}")/conda-program.sh" kubernetes-helm helm)
install --compare "$helm" "$dir/helm"
[[ -s $dir/generation ]] || date +%s.%N >"$dir/generation"
