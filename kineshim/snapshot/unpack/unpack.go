// Package unpack extracts files from gzip, bzip2, xz, zstd, tar and zip streams, also nested ones.
//
// It extracts into unlinked temporary files. So no other user can open them, they disappear however
// the process exits, and a name in an archive is never used as a path.
package unpack

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

// HeadBytes is how much of a file's start identifies its format.
const HeadBytes = 512

const (
	// maxDepth allows a zip file in a compressed tar file in a zip file, and one more layer.
	maxDepth = 5
	// maxFiles limits the extracted files, each of which stays open.
	maxFiles = 256
	// maxZstdWindow is twice what zstd itself accepts by default.
	maxZstdWindow = 256 << 20
)

// Options say what to extract, and where.
type Options struct {
	// Dir is the directory for the temporary files.
	Dir string
	// Skip reports whether an archive's member is ignored without being read. It may be nil.
	Skip func(name string) bool
	// Keep reports whether a file that isn't packed any further is extracted. name is "" if the
	// input isn't an archive. head has up to HeadBytes.
	Keep func(name string, head []byte) bool
	// Progress receives the number of bytes extracted so far. It may be nil.
	Progress func(bytes int64)
}

// Result is what was extracted. The caller closes it.
type Result struct {
	// Files are by name: a clean relative path without a compression suffix, or "" if the input
	// isn't an archive.
	Files map[string]*os.File
	// Unreadable has an error for each damaged member of an otherwise readable archive.
	Unreadable []error
}

// Close releases the files.
func (r *Result) Close() (err error) {
	for _, f := range r.Files {
		err = errors.Join(err, f.Close())
	}
	return err
}

type format string

func formatOf(head []byte) format {
	starts := func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }
	switch {
	case starts("\x1f\x8b"):
		return "gzip"
	case starts("BZh"):
		return "bzip2"
	case starts("\xfd7zXZ\x00"):
		return "xz"
	case starts("\x28\xb5\x2f\xfd"), starts("\x50\x2a\x4d\x18"): // pzstd starts with a skippable frame
		return "zstd"
	case starts("PK\x03\x04"), starts("PK\x05\x06"):
		return "zip"
	case len(head) == HeadBytes && (string(head[257:263]) == "ustar\x00" || string(head[257:263]) == "ustar "):
		return "tar"
	}
	return ""
}

// IsPacked reports whether a file that starts like this is compressed or an archive.
func IsPacked(head []byte) bool { return formatOf(head) != "" }

// Extract reads from until it has all files that o.Keep wants. Input that isn't packed is copied.
func Extract(ctx context.Context, from io.Reader, o Options) (*Result, error) {
	x := &extractor{Options: o, ctx: ctx, result: Result{Files: map[string]*os.File{}}}
	if err := x.stream("", x.count(from, &x.read), 0); err != nil {
		return nil, errors.Join(err, x.result.Close())
	}
	return &x.result, nil
}

type extractor struct {
	Options
	ctx    context.Context
	result Result
	// read counts the input, expanded the output of decompressors, and written the temporary files.
	read, expanded, written int64
	// capacity limits written; 0 until the first file is created.
	capacity int64
}

// stream extracts one layer.
func (x *extractor) stream(name string, from io.Reader, depth int) error {
	r := bufio.NewReaderSize(from, 64<<10)
	head, err := r.Peek(HeadBytes)
	if err != nil && err != io.EOF {
		return err
	}
	f := formatOf(head)
	switch {
	case f == "" && x.Keep(name, head):
		return x.keep(name, r)
	case f == "":
		return nil
	case depth == maxDepth:
		return fmt.Errorf("it has more than %d layers of compression and archives: unpack it first", maxDepth)
	case f == "tar":
		err = x.tar(name, r, depth)
	case f == "zip":
		err = x.zip(name, r, depth)
	default:
		err = x.decompress(f, name, r, depth)
	}
	if _, explained := errors.AsType[damageError](err); err == nil || explained || x.fatal(err) {
		return err
	}
	return damageError{f, err}
}

// damageError is the error of a decoder.
type damageError struct {
	format format
	err    error
}

func (e damageError) Error() string {
	return fmt.Sprintf("the %s data is truncated or damaged (%v): copy it again, or use another file", e.format, e.err)
}

func (x *extractor) decompress(f format, name string, from io.Reader, depth int) (err error) {
	var r io.Reader
	switch f {
	case "gzip":
		r, err = gzip.NewReader(from)
	case "bzip2":
		r = bzip2.NewReader(from)
	case "xz":
		r, err = xz.NewReader(from)
	default:
		var d *zstd.Decoder
		d, err = zstd.NewReader(from, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
		if err == nil {
			defer d.Close()
		}
		r = d
	}
	if err != nil {
		return err
	}
	switch suffix := path.Ext(name); suffix {
	case ".gz", ".bz2", ".xz", ".zst", ".zstd":
		name = strings.TrimSuffix(name, suffix)
	}
	return x.stream(name, x.count(r, &x.expanded), depth+1)
}

func (x *extractor) tar(name string, from io.Reader, depth int) error {
	r := tar.NewReader(from)
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(io.Discard, from) // a compressor's checksum is at the very end
			return err
		}
		if err != nil && !errors.Is(err, tar.ErrInsecurePath) {
			return err
		}
		if h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeGNUSparse {
			continue
		}
		if err := x.member(name, h.Name, r, depth); err != nil {
			return err
		}
	}
}

func (x *extractor) zip(name string, from io.Reader, depth int) error {
	f, size, err := x.spool(from) // the directory is at the end
	if err != nil {
		return err
	}
	defer f.Close() // temporary
	z, err := zip.NewReader(f, size)
	if err != nil && !errors.Is(err, zip.ErrInsecurePath) {
		return err
	}
	for _, m := range z.File {
		if m.Mode()&(os.ModeDir|os.ModeSymlink) != 0 { // a member that zip read from a pipe has that mode
			continue
		}
		if encrypted := m.Flags&1 != 0; encrypted {
			return refusal{errors.New("the zip file is encrypted: unpack it first")}
		}
		r, err := m.Open()
		if errors.Is(err, zip.ErrAlgorithm) {
			return refusal{errors.New("the zip file uses a method other than deflate: unpack it first")}
		}
		if err != nil {
			return err
		}
		if err := errors.Join(x.member(name, m.Name, x.count(r, &x.expanded), depth), r.Close()); err != nil {
			return err
		}
	}
	return nil
}

// member extracts a file of an archive.
func (x *extractor) member(archive, name string, r io.Reader, depth int) error {
	name = path.Join(archive, path.Clean("/" + name)[1:])
	if name == "" || x.Skip != nil && x.Skip(name) {
		return nil
	}
	err := x.stream(name, r, depth+1)
	if _, nested := errors.AsType[damageError](err); nested && len(x.result.Unreadable) < maxFiles {
		// If the damage is in the outer archive, reading the rest of the member fails too.
		x.result.Unreadable = append(x.result.Unreadable, fmt.Errorf("%s: %w", name, err))
		_, err = io.Copy(io.Discard, r)
	}
	return err
}

// keep adds a file to the result. As with tar, the last one of a name wins.
func (x *extractor) keep(name string, r io.Reader) error {
	if len(x.result.Files) == maxFiles {
		return refusal{fmt.Errorf("it has more than %d files to choose from: unpack it, and name one", maxFiles)}
	}
	f, _, err := x.spool(r)
	if err != nil {
		return err
	}
	if old := x.result.Files[name]; old != nil {
		err = old.Close()
	}
	x.result.Files[name] = f
	return err
}
