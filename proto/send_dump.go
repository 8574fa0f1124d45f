package proto

import (
	"errors"
	"io"
)

// ErrDumpYielded is the error of a dump that was aborted because another session waited for its locks.
var ErrDumpYielded = errors.New("the dump has yielded to a session that waited for its locks")

// DumpChunk is the size of the messages in which a dump goes to the primary.
const DumpChunk = 256 << 10

// SendDump sends a request with a dump, and returns the response. After an error from the dump, the
// caller must cancel the stream, so that the part that was sent isn't taken for the whole.
func SendDump(
	out BackupPeer_TryDumpClient, first *RestoreDatabaseRequest, dump io.Reader,
) (*RestoreDatabaseResponse, error) {
	for m := first; ; m = new(RestoreDatabaseRequest) {
		m.Data = make([]byte, DumpChunk)
		n, err := dump.Read(m.Data)
		if err != nil && err != io.EOF {
			return nil, err
		}
		if m.Data = m.Data[:n]; out.Send(m) != nil || err != nil { // the stream's result has the reason
			return out.CloseAndRecv()
		}
	}
}

// ReceiveDump returns the data of a stream whose first message has been received.
func ReceiveDump[M interface{ GetData() []byte }](first M, receive func() (M, error)) io.Reader {
	return &dumpReader{rest: first.GetData(), receive: func() ([]byte, error) {
		m, err := receive()
		return m.GetData(), err
	}}
}

type dumpReader struct {
	receive func() ([]byte, error)
	rest    []byte
	err     error
}

func (d *dumpReader) Read(p []byte) (int, error) {
	for len(d.rest) == 0 && d.err == nil {
		d.rest, d.err = d.receive()
	}
	n := copy(p, d.rest)
	d.rest = d.rest[n:]
	return n, d.err
}
