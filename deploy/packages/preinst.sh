#!/bin/sh
# Runs before the files are unpacked. deb passes install or upgrade, rpm a number.
set -e

name=@NAME@

[ "$1" != abort-upgrade ] || exit 0

# The service would run as that person, who could then read all data. Distributions number people from 1000.
if uid=$(id -u "$name" 2>/dev/null) && [ "$uid" -ge 1000 ] && [ ! -d "/var/lib/$name" ]; then
	cat >&2 <<-END
		$name: nothing was installed. Its service needs the user name $name, but a person's account has it.
		Log in with another account, rename that one, and install again:
		  sudo usermod --login NEW_NAME $name && sudo groupmod --new-name NEW_NAME $name
	END
	exit 1
fi

[ "$name" = kineshim ] || exit 0
config=/etc/kineshim/kineshim.yaml

# in_utf8 prints the configuration, which Windows editors may have saved as UTF-16.
in_utf8() {
	case "$(od -An -tx1 -N2 "$config" | tr -d ' ')" in
	fffe) iconv -f UTF-16LE -t UTF-8 "$config" ;;
	feff) iconv -f UTF-16BE -t UTF-8 "$config" ;;
	??00 | 00??)
		echo "kineshim: nothing was installed. $config is UTF-16 without a byte-order mark: save it as UTF-8" >&2
		exit 1
		;;
	*) cat "$config" ;;
	esac
}

# open_data_dir reads a configuration, and prints its data_dir if some clients need no certificate
# although accept_plain_text isn't set. That is the test of enroll.CheckClientAccess, but the new
# program isn't there yet. Aliases and merge keys aren't resolved, and can only cause a refusal.
open_data_dir() {
	LC_ALL=C tr '\r' '\n' | LC_ALL=C awk '
		# take moves a match from the beginning of rest to token.
		function take(pattern) {
			if (!match(rest, "^(" pattern ")")) return 0
			token = substr(rest, 1, RLENGTH)
			rest = substr(rest, RLENGTH + 1)
			return 1
		}
		# plain returns the pattern of a scalar without quotes, which also ends at the characters in ends.
		function plain(ends) {
			return "([^" ends " \t\n:]|[ \t]*:[^ \t\n]|[ \t]+[^" ends " \t\n:#])+"
		}
		function scalar(text, is_null) {
			if (take("[ \t]*:")) key(text)
			else if (!is_null) value(text)
		}
		function key(text) {
			if (section == "") {
				top_depth = depth
				top_indent = indent
			}
			if (depth == top_depth && (depth > 0 || indent <= top_indent)) section = text
			last_key = text
		}
		function value(text) {
			if (section == "accept_plain_text") is_set = 1
			if (section == "data_dir") data_dir = text
			if (section == "client_listen") has_addresses = 1
			if (section == "client_listen" && text ~ /^\*|http:\/\//) has_plain_text = 1
			if (section == "client_tls" && last_key == "trusted_ca_file" && text ~ /^\//) verifies = 1
		}
		function block_scalar() {
			while (take("(\n[ \t]*)*" line_start " [^\n]*")) {
				sub(/^[ \t\n]+/, "", token)
				value(token)
			}
		}

		BEGIN { depth = 0 } # BusyBox compares an unset variable as a string
		NR == 1 { sub(/^\357\273\277/, "") }
		{ rest = rest "\n" $0 }
		END {
			rest = rest "\n"
			while (rest != "") {
				if (rest ~ /^\n(---|\.\.\.)[ \t\n]/) {
					if (section != "") break # only the first document counts
					take("\n...")
				} else if (take("\n *")) {
					line_start = token
					indent = length(token) - 1
				} else if (rest ~ /^-[ \t\n]/ && take("-")) indent++
				else if (take("[ \t,]|[#%][^\n]*|[&!][^ \t\n]*")) continue
				else if (take("[[{]")) depth++
				else if (take("[]}]")) depth--
				else if (take("[|>][^\n]*")) block_scalar()
				else if (take("\"([^\"\\\\]|\\\\.)*\"|\047([^\047]|\047\047)*\047")) scalar(substr(token, 2, length(token) - 2))
				else if (take(plain(depth > 0 ? "][{}," : ""))) scalar(token, token ~ /^(~|null|Null|NULL)$/)
				else rest = substr(rest, 2)
			}
			# The default address is in plain text.
			if (!is_set && !(verifies && has_addresses && !has_plain_text)) print data_dir
		}'
}

# may_be_member DATA_DIR fails if that directory is known to belong to no cluster.
may_be_member() {
	case "$1" in
	"") return 1 ;;
	/*) [ -e "$1/identity.json" ] || [ -e "$1/founding.json" ] ;;
	esac
}

# too_old reads a status as JSON, and prints the running members that last reported a version before
# 0.7.0. That is the test of checks.RequireRecentVersions. All releases indent the status alike.
too_old() {
	awk -F '"' '
		function is_too_old(v) {
			is_commit = v ~ /^[0-9a-f]+(-dirty)?$/ && index(v "-", "-") > 7
			return is_commit || v ~ /^(dev$|v?0\.[0-6]\.|0\.7\.0-)/ || (v == "" && has_level)
		}
		/^  "/ { in_nodes = $2 == "nodes" }
		!in_nodes { next }
		/^    [{]/ { version = ""; has_level = 0 }
		/^      "name"/ { name = $4 }
		/^      "reachable"/ { is_running = /true/ }
		/^      "level": [1-9]/ { has_level = 1 }
		/^      (  )?"version"/ && $4 != "" { version = $4 }
		/^    [}]/ && is_running && is_too_old(version) { print "  " name " " version }'
}

# After its next restart, which may be unattended, this server would refuse such a server. A stopped
# kineshim gives no status, so an upgrade with all members stopped passes.
members=$(@PREFIX@/bin/shimctl status -o json 2>/dev/null </dev/null | too_old)
if [ -n "$members" ]; then
	cat >&2 <<-END
		kineshim: nothing was installed, because these members run a version before 0.7.0:
		$members
		Either upgrade all three members to 0.7.0 first, and restart them in turn.
		Or stop k3s and kineshim on both servers and raftwitness on the witness, install, and start them again.
		If the other server already has this version, stop kineshim only here, and install the package again.
	END
	exit 1
fi

# The new version wouldn't start with such a file, and nobody may be there at the next reboot.
if [ -f "$config" ]; then
	text=$(in_utf8)
	data=$(printf '%s\n' "$text" | open_data_dir)
	if may_be_member "$data"; then
		cat >&2 <<-END
			kineshim: nothing was installed. $config must set the top-level key accept_plain_text,
			because clients of its etcd endpoint need no certificate, and can read and change the whole cluster.
			To keep it that way, add this line: accept_plain_text: true
			To require certificates, set accept_plain_text: false, and give k3s its certificate: see
			@PREFIX@/share/doc/kineshim/docs/reference/security-model.md#clusters-without-client-certificates
			Then install the package again.
		END
		exit 1
	fi
fi

[ "$1" = install ] || exit 0
# When Debian configures its PostgreSQL package, it creates a cluster and starts it on port 5432.
# kineshim has its own. apt unpacks this package before it configures PostgreSQL's, so that step can
# be turned off here, until postinst.sh or postrm.sh runs. A machine with a cluster is left alone.
for cluster in /etc/postgresql/*/*/postgresql.conf; do
	[ ! -e "$cluster" ] || exit 0
done
mkdir -p /etc/postgresql-common/createcluster.d
echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/kineshim-install.conf
