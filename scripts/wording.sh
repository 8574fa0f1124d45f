#!/usr/bin/env bash
# Reports words that the style guide in CONTRIBUTING.md replaces, and Go lines over 120 columns.
# usage: scripts/wording.sh [PATH...]
#
# A string that a release stores, sends or documents can't change. End its line with "// released".
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Each pattern, and what to write instead.
rules=(
	'\b(go|goes|going|went|gone) on\b(?! (the|a|an|its|their|each|every|one|both)\b)' 'continue, keep serving'
	'\banew\b' 'again, re-enroll, re-clone, reload'
	'\bmend(s|ed|ing)?\b' 'fix'
	'\bteller\b|\b(tells?|told) (the |an )?operators?\b' 'notify, notifier'
	'\btakes? no writes\b' 'is not writable'
	'\b(is|was|are|were) (away|dark)\b' 'is down, is unreachable'
	'\bnobody serves\b' 'the datastore is unavailable'
	'\bprocessor time\b' 'CPU time'
	'\b(make|makes|no|enough) room\b' 'free space'
	'\bfor (good|ever)\b' 'permanently, forever'
	'\bunder way\b' 'in progress'
	'\b(is|are|was|were) bounded\b|\bbounds (the|a|an|how|what)\b' 'is limited, limits'
	'\bhalf as much again\b' '1.5 times'
	'\b(initialis|recognis|behaviour|neighbour)' 'American spelling'
)
paths=("${@:-.}" ':!*.pb.go' ':!*/testdata/*' ':!testkit/surface/*.txt' ':!scripts/wording.sh')

status=0
for ((i = 0; i < ${#rules[@]}; i += 2)); do
	if found=$(git grep --untracked -InPi -e "${rules[i]}" --and --not -e '// released$' -- "${paths[@]}"); then
		printf '%s\n  ^ write: %s\n' "$found" "${rules[i + 1]}"
		status=1
	fi
done
if found=$(git grep --untracked -InP '^.{121,}' -- "${paths[@]}" | grep -E '^[^:]*\.go:' | cut -d: -f1,2); then
	printf '%s\n  ^ over 120 columns\n' "$found"
	status=1
fi
exit "$status"
