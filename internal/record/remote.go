package record

import "strings"

// RemoteMark precedes the random digits in the server ID of a remote witness. Whether a witness is
// remote is fixed at its enrollment, like its ID, which the record and its certificate already carry.
// So all members agree on it, and older versions can still read the record.
const RemoteMark = "remote"

// Remote reports whether the member is a witness outside the site. It never dials the data nodes,
// and calls them only over the links that they open.
func (m Member) Remote() bool {
	return m.Role == Witness && strings.HasPrefix(m.ServerID, m.Name+"-"+RemoteMark)
}
