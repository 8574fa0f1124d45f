package proto

import "io"

// dumpChunk is the size of the messages in which a dump goes to the primary.
const dumpChunk = 256 << 10

// SendDump sends a request with a dump, and returns the response. After an error from the dump, the
// caller must cancel the stream, so that the part that was sent isn't taken for the whole.
func SendDump(
	out BackupPeer_TryDumpClient, first *RestoreDatabaseRequest, dump io.Reader,
) (*RestoreDatabaseResponse, error) {
	for m := first; ; m = new(RestoreDatabaseRequest) {
		m.Data = make([]byte, dumpChunk)
		n, err := dump.Read(m.Data)
		if err != nil && err != io.EOF {
			return nil, err
		}
		if m.Data = m.Data[:n]; out.Send(m) != nil || err != nil { // the stream's result has the reason
			return out.CloseAndRecv()
		}
	}
}
