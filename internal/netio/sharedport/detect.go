package sharedport

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"kineshim/internal/netio/accept"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// detectTimeout limits the detection: the TLS handshake and the first request line or HTTP/2
	// preface.
	detectTimeout = 10 * time.Second
	// http2Silence is how long an HTTP/2 client may wait before its first request. After that it is
	// treated as a gRPC client, as only those connect in advance. gRPC's C library gives up after a
	// minute if its settings aren't acknowledged.
	http2Silence = 10 * time.Second
	// silenceJitter is added at random, so that a crowd does not time out at once. During a garbage
	// collection, each goroutine that wakes up must assist it before it can reach a pacer.
	silenceJitter = 10 * time.Second
	// maxBuffered limits what is read and kept for the detection.
	maxBuffered = 64 << 10
	// maxFrame is the longest HTTP/2 frame that clients may send unless the server allows more.
	// Memory for a frame is allocated when its header arrives.
	maxFrame = 16 << 10
	// lingerTimeout gives a client time to read why it was refused. Closing a connection with
	// unread data would reset it.
	lingerTimeout = time.Second
	// grpcContent is the prefix of the content type of every gRPC request.
	grpcContent = "application/grpc"
)

// detect finds out which protocol a connection uses, and passes it to the right server.
func (s *Server) detect(raw net.Conn) {
	defer context.AfterFunc(s.stopped, func() { raw.Close() })() // Stop doesn't wait for silent clients
	_ = raw.SetDeadline(time.Now().Add(detectTimeout))           // if it fails, so does the next read
	first, encrypted, err := accept.DetectTLS(raw)
	if err != nil {
		s.background.wait()
		raw.Close()
		return
	}
	switch {
	case encrypted && s.cfg.TLS == nil:
		s.explain(first, errEncrypted)
		return
	case !encrypted && s.cfg.TLS != nil:
		s.explain(first, errPlain)
		return
	case !encrypted:
		s.route(&routedConn{Conn: pacedConn{first, &s.background}})
		return
	}
	s.arrivals.wait() // clients that are already connected may all start their handshakes at once
	secure := tls.Server(first, s.cfg.TLS)
	if err := secure.HandshakeContext(s.stopped); err != nil { // the client has been sent the reason
		s.background.wait()
		s.refused(raw, err)
		raw.Close()
		return
	}
	state := secure.ConnectionState()
	s.route(&routedConn{Conn: pacedConn{secure, &s.background}, tls: &state})
}

// route passes a connection, without its TLS layer, to the gRPC server or the http.Server.
func (s *Server) route(c *routedConn) {
	read := &recorder{from: bufio.NewReader(c)}
	var to *accept.Queue
	switch isHTTP2, err := read.begins(http2.ClientPreface); {
	case err != nil:
		c.Close()
		return
	case !isHTTP2:
		to = s.toHTTP
	default:
		to, err = s.routeHTTP2(c, read)
		if err != nil {
			c.Close()
			return
		}
	}
	_ = c.SetDeadline(time.Time{}) // if it fails, so does the next read
	start := read.all()
	next := accept.Replay(c.Conn, start)
	isHTTP2 := bytes.HasPrefix(start, []byte(http2.ClientPreface))
	if isHTTP2 && s.cfg.Unfinished != nil {
		next = s.cfg.Unfinished.meter(next, func() { s.refused(c, errUnfinished) })
	}
	if isHTTP2 && to == s.toHTTP {
		next = &ackFilter{Conn: next, left: len(http2.ClientPreface)}
	}
	to.Put(&routedConn{Conn: next, tls: c.tls})
}

// routeHTTP2 decides by the first request. gRPC clients wait for the server's settings before they
// send one, so they get settings here; those of the server that takes the connection follow.
func (s *Server) routeHTTP2(c *routedConn, read *recorder) (*accept.Queue, error) {
	frames := http2.NewFramer(c, read)
	frames.SetMaxReadFrameSize(maxFrame)
	frames.MaxHeaderListSize = maxBuffered
	// The default size, which is valid until other settings are acknowledged.
	frames.ReadMetaHeaders = hpack.NewDecoder(4096, nil)

	// Since Go 1.27, the http.Server sends this setting. It must not change after a connection's first
	// SETTINGS frame (RFC 9218, section 2.1), and curl enforces that.
	settings := append([]http2.Setting{{ID: http2.SettingNoRFC7540Priorities, Val: 1}}, s.cfg.Settings...)
	if err := frames.WriteSettings(settings...); err != nil {
		return nil, err
	}
	_ = c.SetDeadline(time.Now().Add(http2Silence + rand.N(silenceJitter))) // if it fails, so does the next read
	for read.read.Len() < maxBuffered {
		switch f, err := frames.ReadFrame(); {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return s.idleToGRPC, nil
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, net.ErrClosed):
			return nil, err
		case err != nil:
			return s.toGRPC, nil // the gRPC server reports the error to the client
		default:
			switch f := f.(type) {
			case *http2.SettingsFrame, *http2.WindowUpdateFrame, *http2.PriorityFrame, *http2.PriorityUpdateFrame:
				continue
			case *http2.MetaHeadersFrame:
				if !f.Truncated && !isGRPC(f) {
					return s.toHTTP, nil
				}
			}
			return s.toGRPC, nil
		}
	}
	return s.toGRPC, nil
}

func isGRPC(f *http2.MetaHeadersFrame) bool {
	for _, field := range f.RegularFields() {
		if field.Name == "content-type" {
			return strings.HasPrefix(field.Value, grpcContent)
		}
	}
	return false
}

var (
	errEncrypted = errors.New("this port speaks plain text, not TLS: use http:// instead of https://")
	errPlain     = errors.New("this port speaks TLS: use https:// instead of http://")
)

// explain sends the client an HTTP error with the reason. Programs that expected TLS recognize an
// HTTP answer and report it.
func (s *Server) explain(c net.Conn, reason error) {
	defer c.Close()
	s.refused(c, reason)
	why := "kineshim: " + reason.Error() + "\n"
	_, err := io.WriteString(c, "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: "+
		"close\r\nContent-Length: "+
		strconv.Itoa(len(why))+"\r\n\r\n"+why)
	if err == nil && c.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.CopyN(io.Discard, c, maxBuffered) // until the client has read it and closes
	}
}

// recorder keeps everything that is read through it.
type recorder struct {
	from *bufio.Reader
	read bytes.Buffer
}

func (r *recorder) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	r.read.Write(p[:n])
	return n, err
}

// begins reads while the input matches text, and reports whether all of it matched.
func (r *recorder) begins(text string) (bool, error) {
	for i := range len(text) {
		b, err := r.from.ReadByte()
		if err != nil {
			return false, err
		}
		r.read.WriteByte(b)
		if b != text[i] {
			return false, nil
		}
	}
	return true, nil
}

// all returns everything received so far, including buffered data that is still unread.
func (r *recorder) all() []byte {
	rest, _ := r.from.Peek(r.from.Buffered()) // never more than there is
	return append(r.read.Bytes(), rest...)
}

// ackFilter removes the client's first SETTINGS acknowledgement from the connection. It
// acknowledges the settings that were sent during detection, and the http.Server would treat it as
// a protocol error.
type ackFilter struct {
	net.Conn
	// left is the rest of the current frame, or of the preface, in bytes.
	left int
	// header is the unread part of the next frame's header.
	header []byte
	done   bool
}

const (
	frameHeader = 9
	frameType   = 3
	frameFlags  = 4
)

func (u *ackFilter) Read(p []byte) (int, error) {
	for {
		switch {
		case len(u.header) > 0:
			n := copy(p, u.header)
			u.header = u.header[n:]
			return n, nil
		case u.done:
			return u.Conn.Read(p)
		case u.left > 0:
			n, err := u.Conn.Read(p[:min(len(p), u.left)])
			u.left -= n
			return n, err
		}
		header := make([]byte, frameHeader)
		if n, err := io.ReadFull(u.Conn, header); err != nil {
			return copy(p, header[:n]), err
		}
		if http2.FrameType(header[frameType]) == http2.FrameSettings &&
			http2.Flags(header[frameFlags]).Has(http2.FlagSettingsAck) {
			u.done = true // the frame has no payload
			continue
		}
		u.header, u.left = header, int(header[0])<<16|int(header[1])<<8|int(header[2])
	}
}
