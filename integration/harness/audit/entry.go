package audit

import (
	"encoding/json"

	"kineshim/integration/harness/watchcheck"
)

// Outcome is what the client knows after a request.
type Outcome string

const (
	// Acknowledged: the store reported success, or answered a read.
	Acknowledged Outcome = "acknowledged"
	// Refused: nothing was applied, because the comparison didn't hold or the server refused.
	Refused Outcome = "refused"
	// Unknown: there was no response, or one that proves nothing. The request may have taken
	// effect, or may still do so.
	Unknown Outcome = "unknown"
)

// Entry is one request and its response. Times are nanoseconds on the recorder's monotonic clock.
type Entry struct {
	ID     int64 `json:"id"`
	Worker int   `json:"worker"`
	// Endpoint names the node that received the request.
	Endpoint string `json:"endpoint,omitempty"`
	Op       Op     `json:"op"`
	// Key is the key, or the prefix of a List. Second is the other key of a pair.
	Key    string `json:"key"`
	Second string `json:"second,omitempty"`
	// Nonce is unique for each attempt to store a value.
	Nonce   string  `json:"nonce,omitempty"`
	Compare Compare `json:"compare,omitzero"`
	// At is the revision of a GetAt, and of a historical List.
	At int64 `json:"at,omitempty"`
	// Limit is the page size of a List; 0 means a single page.
	Limit int64 `json:"limit,omitempty"`
	// Looks: a write also asks for the key's state, before the write or if the comparison fails.
	Looks bool  `json:"looks,omitempty"`
	Start int64 `json:"start"`

	// End is 0 if no response was recorded; the outcome is then Unknown.
	End     int64   `json:"end,omitempty"`
	Outcome Outcome `json:"outcome,omitempty"`
	// Code is the gRPC code of an error, empty if there was none.
	Code  string `json:"code,omitempty"`
	Error string `json:"error,omitempty"`
	// Revision is the one in the response header: for an acknowledged write, the write's own.
	Revision int64 `json:"revision,omitempty"`
	// Member and Term come from the response header; 0 where the server sends none.
	Member uint64 `json:"member,omitempty"`
	Term   uint64 `json:"term,omitempty"`
	// Seen are the keys in the response. A requested key that is missing here was absent.
	Seen map[string]watchcheck.KV `json:"seen,omitempty"`
	// Deleted is how many keys a deletion reports as removed.
	Deleted int64 `json:"deleted,omitempty"`
}

// answered reports whether the response reveals any state, even if only that a comparison failed.
func (e *Entry) answered() bool { return e.End != 0 && e.Code == "" && e.Outcome != Unknown }

// changed reports whether the response claims a change.
func (e *Entry) changed() bool {
	return e.Op.Writes() && e.Outcome == Acknowledged && (e.Op.Puts() || e.Deleted > 0)
}

// unknown reports whether the request is a write that may have taken effect unnoticed.
func (e *Entry) unknown() bool { return e.Op.Writes() && (e.End == 0 || e.Outcome == Unknown) }

// keys returns the keys that a write or a read of single keys concerns.
func (e *Entry) keys() []string {
	if e.Second != "" {
		return []string{e.Key, e.Second}
	}
	return []string{e.Key}
}

// looked reports whether Seen shows what the request asked for.
func (e *Entry) looked() bool {
	switch {
	case !e.answered():
		return false
	case e.Op == Put || e.Op == Remove:
		return e.Looks
	case e.Op.Writes():
		return e.Looks && e.Outcome == Refused
	}
	return true
}

// showsTombstone reports whether this is kine's response to a delete that lost a race: it shows the
// tombstone of a deleted key as if it were the key, with an empty value.
func (e *Entry) showsTombstone() bool {
	return e.Op == Delete && e.Outcome == Refused && e.Seen[e.Key].Exists() && e.Seen[e.Key].Value == ""
}

// shownAtMost limits the length of a request in a message. Lists may be long.
const shownAtMost = 1000

// String formats the request and its response as they are in the record's file.
func (e *Entry) String() string {
	text, err := json.Marshal(e)
	if err != nil {
		return err.Error()
	}
	return string(text[:min(len(text), shownAtMost)])
}
