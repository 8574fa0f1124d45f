// Package envelope compresses, encrypts and authenticates one object of a backup. See
// docs/reference/backup-format.md.
//
// age proves that a file is unchanged, but anyone with a public key can create one. So the
// plaintext begins with a header and a tag that only the holder of a secret key can compute. Nobody
// else can read that tag or change what follows it, so it covers the whole object, and a reader can
// trust every byte before it has seen the end.
package envelope

import (
	"bytes"
	"crypto/hmac"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
)

const (
	// format is the newest version of the format.
	format = 1
	// skippableFrame is the magic of a frame that zstd decoders ignore.
	skippableFrame = 0x184D2A50
	frameHeadBytes = 8
	maxHeaderBytes = 4096
	// window is what the compressor and every reader keep in memory.
	window = 1 << 20
)

var (
	// ErrDamaged is wrapped by errors about an object's content, as opposed to its transport.
	ErrDamaged = errors.New("damaged")
	// ErrWrongKey can't be told from damage to the first bytes.
	ErrWrongKey = fmt.Errorf("encrypted to another key, or %w", ErrDamaged)
)

// Header describes an object.
type Header struct {
	Format int `json:"format"`
	// Name is the object's own, so that it can't be passed off as another one.
	Name string `json:"name"`
	// Previous is the object that this one follows; "" for the first of a history.
	Previous string `json:"previous"`
}

// Seal writes an object whose body comes from write.
func (k *Key) Seal(to io.Writer, h Header, write func(io.Writer) error) error {
	h.Format = format
	header, err := json.Marshal(h)
	if err != nil {
		return err
	}
	header = fmt.Appendf(header, "\n%x", k.authenticate(header))
	encrypted, err := age.Encrypt(to, k.recovery, k.server.Recipient())
	if err != nil {
		return err
	}
	frame := binary.LittleEndian.AppendUint32(nil, skippableFrame)
	frame = binary.LittleEndian.AppendUint32(frame, uint32(len(header)))
	if _, err := encrypted.Write(append(frame, header...)); err != nil {
		return err
	}
	compressed, err := zstd.NewWriter(encrypted, zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(window), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return err
	}
	if err := write(compressed); err != nil {
		return err
	}
	if err := compressed.Close(); err != nil {
		return err
	}
	return encrypted.Close()
}

// Reader reads an object's body. It returns io.EOF only if the object is complete.
type Reader struct {
	Header
	source *source
	body   *zstd.Decoder
}

// Open authenticates the object with that name. The caller closes the result, and then from.
func (k *Key) Open(from io.Reader, name string) (*Reader, error) {
	r := &Reader{source: &source{Reader: from}}
	plain, err := age.Decrypt(r.source, k.server)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, ErrWrongKey
	}
	if err == nil {
		r.Header, err = k.readHeader(plain)
	}
	switch {
	case err != nil:
		return nil, r.source.explain(err)
	case r.Format > format:
		return nil, fmt.Errorf("in format %d, which needs a newer kineshim", r.Format)
	case r.Name != name:
		return nil, fmt.Errorf("%w: it was written as %s", ErrDamaged, r.Name)
	}
	r.body, err = zstd.NewReader(plain, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true))
	return r, err
}

func (k *Key) readHeader(plain io.Reader) (h Header, err error) {
	var head [frameHeadBytes]byte
	if _, err := io.ReadFull(plain, head[:]); err != nil {
		return h, err
	}
	size := binary.LittleEndian.Uint32(head[4:])
	if binary.LittleEndian.Uint32(head[:]) != skippableFrame || size > maxHeaderBytes {
		return h, errors.New("it has no header")
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(plain, frame); err != nil {
		return h, err
	}
	header, tag, _ := bytes.Cut(frame, []byte("\n"))
	if !hmac.Equal(tag, hex.AppendEncode(nil, k.authenticate(header))) {
		return h, errors.New("it was not written by a holder of the key")
	}
	return h, json.Unmarshal(header, &h)
}

func (r *Reader) Read(p []byte) (int, error) {
	n, err := r.body.Read(p)
	if err != nil && err != io.EOF {
		err = r.source.explain(err)
	}
	return n, err
}

// Close releases the decoder.
func (r *Reader) Close() { r.body.Close() }

// source remembers a transport error, so that it isn't reported as damage.
type source struct {
	io.Reader
	err error
}

func (s *source) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if err != nil && err != io.EOF {
		s.err = err
	}
	return n, err
}

// explain doesn't wrap the cause, which callers could mistake for the end of the body.
func (s *source) explain(err error) error {
	if s.err != nil {
		return fmt.Errorf("unreadable: %v", s.err)
	}
	return fmt.Errorf("%w: %v", ErrDamaged, err)
}
