# shellcheck shell=bash
# The functions of test.sh: timed steps, the programs under test, background jobs, and the report.
# Source it from the repository's root.

root=$PWD
began=$SECONDS
bin=$(mktemp -d /tmp/kineshim-bin.XXXXXX)
declare -A jobs=() # the process groups in the background, by name
cleanup() {
	local group
	for group in "${jobs[@]}"; do
		kill -- "-$group" 2>/dev/null || true
	done
	rm -rf "$bin"
}
trap cleanup EXIT
chmod 0755 "$bin"
touch "$bin/results" "$bin/reasons"

# Each package has its own test binary. Without debug information, linking takes half as long.
export GOFLAGS="${GOFLAGS:-} '-ldflags=-s -w'"

# describe_machine prints what results depend on outside the module. A directory's time changes
# when a program in it is installed, upgraded or removed.
describe_machine() {
	local dirs
	IFS=: read -ra dirs <<<"$PATH"
	echo "$EUID $(uname -r)"
	stat -L -c '%n %y' "${dirs[@]}" /usr/lib/postgresql/*/bin "$(pg_config --bindir)" || true # some don't exist
}

# go test's cache ignores files outside the module, so it would hide an upgrade of PostgreSQL. Its
# keys always include GODEBUG, in which programs ignore unknown settings.
machine=$(describe_machine 2>/dev/null | cksum)
export GODEBUG="kineshimmachine=${machine%% *}${GODEBUG:+,$GODEBUG}"

# except PACKAGE... prints the lines of its input that aren't among the arguments.
except() { grep -vxF -f <(printf '%s\n' "$@"); }

# step TEXT COMMAND... announces a step, runs it, and records its time for the report.
step() {
	local text=$1 start=$SECONDS code=0
	shift
	echo "== $(minutes $((start - began))) $text"
	"$@" || code=$?
	printf '%8s    %s\n' "$(minutes $((SECONDS - start)))" "$text" >>"$bin/steps"
	return "$code"
}

minutes() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# build_programs builds the product once for all tests.
build_programs() {
	step "build" make --no-print-directory build BIN="$bin" DEMO= MANUAL= LICENSES=
	export KINESHIM_BIN_DIR=$bin
}

# run_tests is go test, with the usual output. It also records each test's result.
run_tests() {
	go test -json -vet=off -timeout 20m "$@" |
		awk -v results="$bin/results" -v reasons="$bin/reasons" -f "$root/scripts/testreport.awk"
}

# background NAME COMMAND... runs a command in the background, and keeps its output until it is
# joined.
background() {
	local name=$1
	shift
	set -m # gives it a process group, so that all of it can be killed
	"$@" >"$bin/$name.out" 2>&1 </dev/null &
	set +m
	jobs[$name]=$!
}

# join NAME waits for it, prints its output, and fails if it failed.
join() {
	local code=0
	wait "${jobs[$1]}" || code=1
	unset "jobs[$1]"
	cat "$bin/$1.out"
	return "$code"
}

# report STATUS prints each step's time, the slowest tests (SLOWEST=n of them), the failed ones with
# their last messages, and the counts.
report() {
	echo "the steps, in minutes:"
	cat "$bin/steps"
	echo "the slowest tests:"
	sort -t $'\t' -k 2,2rn "$bin/results" |
		awk -F '\t' -v most="${SLOWEST:-5}" 'NR <= most { printf "%8.1f s  %s %s\n", $2, $3, $4 }'
	awk 'NR == 1 { print "the last messages of failed tests:" } NR <= 40' "$bin/reasons"
	awk -F '\t' -v status="$1" -v took=$((SECONDS - began)) '
		$1 == "fail" { print "FAILED: " $3 " " $4 }
		{ count[$1]++ }
		$1 != "elsewhere" && !seen[$3]++ { packages++ }
		END {
			printf "%s: %d tests passed, %d failed and %d were skipped, in %d packages and %d:%02d minutes\n",
				status ? "FAIL" : "PASS", count["pass"], count["fail"], count["skip"], packages, took / 60, took % 60
		}' "$bin/results"
}
