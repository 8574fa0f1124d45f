#!/usr/bin/env bash
# go-flags.sh FLAGS prints the GOFLAGS of all builds, checks and tests, which therefore share one
# build cache. FLAGS are the caller's own. They come last, so they take precedence.
set -euo pipefail

# Below the minimum, the compiler would collect garbage constantly in large packages.
readonly min_heap_mib=400 max_heap_mib=1024

# memory_mib prints the machine's memory, or the container's limit if that is lower.
memory_mib() {
	local bytes file limit
	bytes=$(($(getconf _PHYS_PAGES) * $(getconf PAGESIZE)))
	for file in /sys/fs/cgroup/{memory.max,memory/memory.limit_in_bytes}; do
		[[ -r $file ]] || continue
		limit=$(<"$file")
		if [[ $limit != max ]] && ((limit < bytes)); then
			bytes=$limit
		fi
	done
	echo $((bytes >> 20))
}

# add FLAG does nothing if an outer make has already added the flag.
add() { [[ $flags == *"$1"* ]] || flags="$1${flags:+ $flags}"; }

flags=${1:-}
add -trimpath                 # every checkout of a commit builds the same programs
add -gcflags=all=-dwarf=false # the programs are stripped anyway
add -buildvcs=false           # a checkout that belongs to another user must build too

# Compilers and linkers exit before garbage collection pays off. Two run per CPU during the tests,
# and together they get half of the memory. With -toolexec, no test or daemon inherits the variables,
# and the cache's keys don't change.
heap_mib=$(($(memory_mib) / (4 * $(nproc))))
if ((heap_mib >= min_heap_mib)); then
	add "'-toolexec=env GOGC=off GOMEMLIMIT=$((heap_mib < max_heap_mib ? heap_mib : max_heap_mib))MiB'"
fi

printf '%s\n' "$flags"
