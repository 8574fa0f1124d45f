package snapshot

import "strings"

// PhraseWouldBeLost is in each refusal of a restore that would succeed with Replace. Released nodes
// send no code for that, and released versions of shimctl look for the phrase: never reword it.
const PhraseWouldBeLost = "which would be lost"

// NeedsReplace decodes a node's refusal of a restore, and reports whether existing data caused it.
func NeedsReplace(refusal string) bool { return strings.Contains(refusal, PhraseWouldBeLost) }
