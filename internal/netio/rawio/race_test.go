//go:build race

package rawio

import (
	"io"
	"net"
	"testing"
)

// Tests read what a server's handler has stored once its response has arrived. The race detector must
// see that order, whichever end of the connection is wrapped.
func TestConn_OrdersMemoryLikePackageNet(t *testing.T) {
	plain := func(c net.Conn) net.Conn { return c }
	for name, ends := range map[string]struct{ writer, reader func(net.Conn) net.Conn }{
		"both wrapped": {Wrap, Wrap}, "the writer wrapped": {Wrap, plain}, "the reader wrapped": {plain, Wrap},
	} {
		t.Run(name, func(t *testing.T) {
			near, far := connected(t, "tcp")
			writer, reader := ends.writer(near), ends.reader(far)
			stored, written := false, make(chan error, 1)
			go func() {
				stored = true
				_, err := writer.Write([]byte{1})
				written <- err
			}()
			if _, err := io.ReadFull(reader, make([]byte, 1)); err != nil || !stored {
				t.Errorf("read: %v; stored: %v", err, stored)
			}
			if err := <-written; err != nil {
				t.Error(err)
			}
		})
	}
}
