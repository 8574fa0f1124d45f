#!/usr/bin/env bash
# Prepares this machine for `make run` and `make test`: Go of go.mod's version or later, and the
# server binaries of PostgreSQL 14 to 18. PostgreSQL is installed from Debian's packages if it is
# missing. Nothing else is changed, and the network is not used if everything is present.
#
# As root, an argument installs more:
#
#   lab      what volume backups and hosts made of network namespaces need (integration/lab)
#   all      everything for `make test-all`
#   long     everything for `make long-test` and `make cluster-test`
#   release  everything for `make release-check`
#   lint     only what `make lint` needs, without PostgreSQL
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

readonly oldest=14 newest=18
readonly programs=(postgres initdb pg_basebackup pg_rewind pg_controldata)

die() {
	printf 'setup: %s\n' "$@" >&2
	exit 1
}

# major DIR prints the major version of the PostgreSQL server in DIR; fails if DIR has no complete one that we can use.
major() {
	local p v
	for p in "${programs[@]}"; do
		[[ -x $1/$p ]] || return 1
	done
	v=$("$1/postgres" --version | sed -nE 's/^postgres \(PostgreSQL\) ([0-9]+).*/\1/p')
	[[ -n $v ]] && ((v >= oldest && v <= newest)) && printf '%s\n' "$v"
}

# find_postgres prints the directory of the server binaries: pg_config's, else Debian's newest, else PATH's.
find_postgres() {
	local d
	d=$(pg_config --bindir 2>/dev/null) && major "$d" >/dev/null && { printf '%s\n' "$d"; return; }
	while read -r d; do
		major "$d" >/dev/null && { printf '%s\n' "$d"; return; }
	done < <(ls -d /usr/lib/postgresql/*/bin 2>/dev/null | sort -rV)
	d=$(command -v postgres) && d=$(dirname "$(readlink -f "$d")") && major "$d" >/dev/null && printf '%s\n' "$d"
}

# as_root runs a command as root, through sudo if necessary.
as_root() {
	if ((EUID == 0)); then
		"$@"
	else
		sudo "$@"
	fi
}

install_postgres() {
	command -v apt-get >/dev/null || die \
		"PostgreSQL $oldest to $newest is not installed, and this is not Debian, so it can't be installed from here." \
		"Install your distribution's PostgreSQL server, so that pg_config --bindir names its binaries, and run this again."
	if ((EUID != 0)) && ! command -v sudo >/dev/null; then
		die "PostgreSQL $oldest to $newest is not installed, and there is no sudo. As root, run:" \
			"  apt-get update && apt-get install postgresql"
	fi
	echo "setup: PostgreSQL $oldest to $newest is not installed: installing Debian's package postgresql"
	as_root apt-get update
	# The distribution would create and start its own cluster. Prevent that only if there was none
	# before: other clusters on this machine must be left alone.
	if ! compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null; then
		as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends postgresql-common
		as_root sed -i -E 's/^[#[:space:]]*create_main_cluster[[:space:]]*=.*/create_main_cluster = false/' \
			/etc/postgresql-common/createcluster.conf
		grep -q '^create_main_cluster = false' /etc/postgresql-common/createcluster.conf ||
			echo 'create_main_cluster = false' | as_root tee -a /etc/postgresql-common/createcluster.conf >/dev/null
	fi
	as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends postgresql
}

# install_for WHAT PACKAGE... installs Debian's packages for some tests, if it can. Without them
# those tests are skipped, and say so, so nothing fails here.
install_for() {
	local what=$1
	shift
	(($# > 0)) || return 0
	if ((EUID != 0)) || ! command -v apt-get >/dev/null; then
		echo "setup: for $what, install the missing packages among: $*" >&2
		return 0
	fi
	echo "setup: for $what, installing Debian's packages: $*"
	if ! { apt-get update && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends "$@"; }; then
		echo "setup: they could not be installed: the tests that need them will be skipped" >&2
	fi
}

# install_volumes installs what the tests of volume backups need.
install_volumes() {
	local program missing=()
	for program in restic sqlite3 python3; do
		command -v "$program" >/dev/null || missing+=("$program")
	done
	install_for "the tests of volume backups" "${missing[@]}"
}

# install_lab installs what hosts made of network namespaces need, which only root can create.
install_lab() {
	local missing=()
	((EUID == 0)) || return 0
	command -v ip >/dev/null || missing+=(iproute2)
	command -v nft >/dev/null || missing+=(nftables)
	command -v strace >/dev/null || missing+=(strace)
	command -v mkfs.ext4 >/dev/null || missing+=(e2fsprogs)
	command -v mount >/dev/null || missing+=(mount)
	compgen -G '/usr/lib/*/faketime/libfaketime.so.1' >/dev/null || missing+=(libfaketime)
	install_for "the lab of network namespaces" "${missing[@]}"
}

# install_rest installs what the remaining tests of `make test-all` need.
install_rest() {
	local missing=()
	command -v git >/dev/null || missing+=(git)
	command -v curl >/dev/null || missing+=(curl)
	command -v shellcheck >/dev/null || missing+=(shellcheck) # CI runs make lint beside the tests
	install_for "make test-all" "${missing[@]}"
}

# install_long installs what `make long-test` and `make cluster-test` need in addition.
install_long() {
	local missing=()
	command -v chromium >/dev/null || missing+=(chromium)
	[[ -x /usr/sbin/fence_ipmilan ]] || missing+=(fence-agents)
	command -v ipmitool >/dev/null || missing+=(ipmitool)
	command -v ipmi_sim >/dev/null || missing+=(openipmi)
	command -v dbus-daemon >/dev/null || missing+=(dbus)
	command -v pkaction >/dev/null || missing+=(polkitd)
	command -v mkfs.xfs >/dev/null || missing+=(xfsprogs)
	command -v etcdctl >/dev/null || missing+=(etcd-client)
	install_for "the status page, the fencing recipes, the emergency page, firewalld and reflinks" "${missing[@]}"
}

# install_release installs what `make release-check` needs in addition. It stops at once for what it
# can't install, and not hours later.
install_release() {
	local program missing=()
	command -v micromamba >/dev/null || die "the release check needs micromamba (https://mamba.readthedocs.io)"
	# Its package starts a server that listens on all addresses, so that is left to the user.
	[[ -x /usr/sbin/sshd ]] || die "the release check needs sshd: apt-get install openssh-server"

	for program in debootstrap lintian gpg rpm skopeo umoci runc; do
		command -v "$program" >/dev/null || missing+=("$program")
	done
	command -v apt-ftparchive >/dev/null || missing+=(apt-utils)
	command -v createrepo_c >/dev/null || missing+=(createrepo-c)
	command -v gcc >/dev/null || missing+=(gcc libc6-dev)
	local version
	version=$(major "$dir")
	[[ -e /usr/share/postgresql/$version/extension/postgis.control ]] || missing+=("postgresql-$version-postgis-3")
	install_for "the race detector, and the tests of PostGIS, the packages and the image" "${missing[@]}"
}

check_go() {
	local want have
	want=$(sed -nE 's/^go ([0-9.]+).*/\1/p' go.mod)
	command -v go >/dev/null || die "Go is not installed: install Go $want or later (https://go.dev/dl/) and put it on PATH."
	# Inside the module, Go downloads the version that go.mod requires, if it is allowed to.
	have=$(go env GOVERSION) || die "Go $want or later is needed: see https://go.dev/dl/"
	have=${have#go}
	have=${have%%[!0-9.]*}
	[[ $(printf '%s\n%s\n' "$want" "$have" | sort -V | head -n 1) == "$want" ]] ||
		die "Go $want or later is needed, and this is Go $have: see https://go.dev/dl/"
	go_version=$have
}

check_go
if [[ ${1:-} == lint ]]; then
	command -v shellcheck >/dev/null || install_for "make lint" shellcheck
	exit
fi
if ! dir=$(find_postgres); then
	install_postgres
	dir=$(find_postgres) || die "PostgreSQL was installed, but its server binaries (${programs[*]}) were not found." \
		"Supported are PostgreSQL $oldest to $newest; found: $(ls -d /usr/lib/postgresql/*/bin 2>/dev/null | tr '\n' ' ')"
fi
echo "setup: Go $go_version, PostgreSQL $(major "$dir") in $dir"
[[ -z ${1:-} ]] || install_volumes
case ${1:-} in
lab) install_lab ;;
all) install_lab && install_rest ;;
long) install_lab && install_rest && install_long ;;
release)
	((EUID == 0)) || die "run the release check as root"
	install_release && install_lab && install_rest && install_long
	;;
esac
