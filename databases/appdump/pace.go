package appdump

import (
	"context"
	"io"
)

// paceBytes of a dump are a fraction of the WAL that the standby may lack.
const paceBytes = 512 << 10

// paced returns a reader that waits for a standby that lags. That slows down the session that loads
// or produces the dump, which doesn't pass through the relay.
func (d Databases) paced(ctx context.Context, dump io.Reader) io.Reader {
	unpaced := 0
	return readerFunc(func(p []byte) (int, error) {
		if unpaced >= paceBytes {
			unpaced = 0
			d.Postgres.PaceWAL(ctx)
		}

		n, err := dump.Read(p)
		unpaced += n
		return n, err
	})
}
