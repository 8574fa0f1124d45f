package link

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	_ "kineshim/raftwitness/votertest" // lets yamux run in a bubble
	"kineshim/testkit/memnet"
)

// linked returns the two ends of a link, which both echo their streams until the test ends.
func linked(t *testing.T) (ends [2]*Link) {
	network := memnet.New(1)
	port := network.Listen("w")
	near, _ := network.Dialer("a")("w", time.Second) // the port is open
	far, _ := port.Accept()

	for i, conn := range []net.Conn{near, far} {
		l, err := New(conn, conn == near)
		if err != nil {
			t.Fatal(err)
		}
		go l.Serve(func(s *Stream) { io.Copy(s, s); s.Close() }, func() {})
		t.Cleanup(func() { conn.Close() })
		ends[i] = l
	}
	return ends
}

func open(t *testing.T, l *Link) *Stream {
	s, err := l.Open()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestLink_CarriesConcurrentStreamsBothWays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ends, source := linked(t), rand.NewChaCha8([32]byte{})
		r := rand.New(source)

		for range 20 {
			var calls sync.WaitGroup
			for range 10 {
				s, sent := open(t, ends[r.IntN(2)]), make([]byte, 1+r.IntN(1<<r.IntN(21)))
				source.Read(sent)
				calls.Go(func() { s.Write(sent) })
				calls.Go(func() {
					defer s.Close()
					got := make([]byte, len(sent))
					if _, err := io.ReadFull(s, got); err != nil || !bytes.Equal(got, sent) {
						t.Errorf("%d bytes didn't return: %v", len(sent), err)
					}
				})
			}
			calls.Wait()
			time.Sleep(2 * MaxSilence)
		}
	})
}

func TestStream_DeliversNothingAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, linked(t)[0])
		s.Write([]byte("request"))
		time.Sleep(time.Second)

		s.Close()
		if n, err := s.Read(make([]byte, 10)); n > 0 || !errors.Is(err, net.ErrClosed) {
			t.Errorf("read %d bytes: %v", n, err)
		}
	})
}

func TestStream_DeadlineHoldsWithinAFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ends := linked(t)
		s := open(t, ends[0])
		ends[1].Conn().Write([]byte{0, typeData, 0, 0, 0, 0, 0, 1, 0, 0, 0, 100, 'x'})
		time.Sleep(time.Second)

		s.SetDeadline(time.Now().Add(time.Millisecond))
		if _, err := s.Read(make([]byte, 10)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error(err)
		}
	})
}

func TestLink_LimitsItsStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := linked(t)[0]
		for range maxStreams {
			open(t, l)
		}

		if _, err := l.Open(); !errors.Is(err, errTooManyStreams) {
			t.Error(err)
		}
	})
}
