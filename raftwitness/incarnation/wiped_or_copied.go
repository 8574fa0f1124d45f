package incarnation

import (
	"fmt"
)

// Known is what a voter remembers of another one.
type Known struct {
	Log   string `json:"log"`
	Run   uint64 `json:"life"`
	Nonce string `json:"nonce"`
	// Term is the highest term that the other voter is known to have stored.
	Term uint64 `json:"term"`
	// Index is an entry that it is known to have stored and that was committed, so that it must
	// still have it.
	Index uint64 `json:"index"`
	// Adopted is true until a claim of this run is accepted. Term and Index are from earlier runs.
	Adopted bool `json:"adopted,omitempty"`
	// Contested is true if the other data node knows a rival of this run, and neither is the newer one.
	Contested bool `json:"contested,omitempty"`
}

// RunID is that of the newest known run; zero if there is none.
func (k Known) RunID() RunID { return RunID{k.Log, k.Run, k.Nonce} }

// IsNew reports whether the claim would be the first of its run to be accepted.
func (k Known) IsNew(c Claim) bool {
	return c.Log != "" && (c.Log != k.Log || c.Run > k.Run || k.Adopted)
}

// Judge returns how the claim contradicts what is known, or "". Term and index are compared only
// when a new run begins: within a run, an older hello may arrive after a newer one.
func (k Known) Judge(c Claim) (b Breach, why string) {
	switch {
	case c.Log == "" || k.Log == "":
		return "", ""
	case c.Log != k.Log:
		return Wiped, fmt.Sprintf("its Raft log is %s, but was %s: "+
			"the directory was wiped, and with it the votes and entries of this voter", c.Log, k.Log)
	case c.Run < k.Run:
		return Restored, fmt.Sprintf("it is in run %d on its log, but run %d is known: "+
			"this is an older copy of the directory, or a second process with one", c.Run, k.Run)
	case c.Run == k.Run && c.Nonce != k.Nonce:
		return Duplicated, fmt.Sprintf("run %d on its log is known as %s, not %s: "+
			"two machines run copies of one directory, or an older copy was restored", c.Run, k.Nonce, c.Nonce)
	case c.Run == k.Run && k.Contested:
		return Duplicated, "the servers have each met another copy of its directory, and neither is the newer one"
	case !k.IsNew(c):
		return "", ""
	case c.Term < k.Term:
		return Restored, fmt.Sprintf("it is in term %d, but was in term %d before: the directory is an older copy",
			c.Term, k.Term)
	case c.Index < k.Index:
		return Restored, fmt.Sprintf("its log ends at entry %d, but had entry %d before: the directory is an older copy",
			c.Index, k.Index)
	}
	return "", ""
}

// With adds an accepted claim to what is known.
func (k Known) With(c Claim) Known {
	if c.Log == "" {
		return k
	}
	if c.Log != k.Log || c.Run > k.Run {
		k.Log, k.Run, k.Nonce, k.Contested = c.Log, c.Run, c.Nonce, false
	}
	if c.Run == k.Run {
		k.Adopted = false
	}

	k.Term = max(k.Term, c.Term) // but not Index: the end of a log may be removed until it is committed
	return k
}

// Adopt adds a run that a data node has met. An older run proves nothing, because the report may be
// late, or its sender may have been down.
func (k Known) Adopt(r RunID) Known {
	isNewer := r.Log == k.Log && r.Run > k.Run
	isRival := r.Log != k.Log || (r.Run == k.Run && r.Nonce != k.Nonce)

	switch {
	case r.Log == "":
	case k.Log == "" || isNewer:
		k.Log, k.Run, k.Nonce, k.Adopted, k.Contested = r.Log, r.Run, r.Nonce, true, false
	case isRival:
		k.Contested = true
	}
	return k
}
