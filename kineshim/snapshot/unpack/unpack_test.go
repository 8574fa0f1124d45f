package unpack

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// pack wraps content in each format in turn. Archives call it name.
func pack(content []byte, name string, formats ...string) []byte {
	for _, f := range formats {
		var b bytes.Buffer
		var w io.Writer
		var c io.Closer
		switch f {
		case "gzip":
			w = gzip.NewWriter(&b)
		case "xz":
			w = must(xz.NewWriter(&b))
		case "zstd":
			w = must(zstd.NewWriter(&b))
		case "tar":
			t := tar.NewWriter(&b)
			must(0, t.WriteHeader(&tar.Header{Name: "link", Typeflag: tar.TypeSymlink, Linkname: "/etc/passwd"}))
			w = must(t, t.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))}))
		case "zip":
			z := zip.NewWriter(&b)
			w, c = must(z.Create(name)), z
		}
		if c == nil {
			c = w.(io.Closer)
		}
		must(w.Write(content))
		must(0, c.Close())
		content = b.Bytes()
	}
	return content
}

func extract(t *testing.T, packed []byte) (map[string]string, error) {
	t.Helper()
	dir := t.TempDir()
	r, err := Extract(t.Context(), bytes.NewReader(packed),
		Options{Dir: dir, Keep: func(string, []byte) bool { return true }})
	if left := must(os.ReadDir(dir)); len(left) > 0 {
		t.Errorf("files with a name: %v", left)
	}
	if err != nil {
		return nil, err
	}
	defer r.Close()
	got := map[string]string{}
	for name, f := range r.Files {
		if mode := must(f.Stat()).Mode(); mode != 0o600 {
			t.Errorf("mode %v", mode)
		}
		got[name] = string(must(io.ReadAll(f)))
	}
	return got, errors.Join(r.Unreadable...)
}

func TestExtract_AllFormatsAndTheirDamage(t *testing.T) {
	content := make([]byte, 5000)
	must(rand.NewChaCha8([32]byte{}).Read(content))
	for formats, name := range map[string]string{
		"gzip": "", "xz": "", "zstd": "", "tar": "a/b", "zip": "a/b", "tar gzip": "a/b", "tar xz": "a/b",
		"tar zstd": "a/b", "zip tar gzip": "a/b/a/b",
	} {
		packed := pack(content, "../../a/b", strings.Fields(formats)...)
		if got, err := extract(t, packed); err != nil || len(got) != 1 || got[name] != string(content) {
			t.Errorf("%s: %d files, %v", formats, len(got), err)
		}
		flipped := bytes.Clone(packed)
		flipped[len(packed)/2] ^= 1
		damaged := [][]byte{packed[:len(packed)/2], flipped, packed[:len(packed)-3]}
		if formats == "tar" { // it has no checksum of the content
			damaged = damaged[:1]
		}
		for i, b := range damaged {
			if _, err := extract(t, b); err == nil || !strings.Contains(err.Error(), "truncated or damaged") {
				t.Errorf("%s, damage %d: %v", formats, i, err)
			}
		}
	}
}

func TestExtract_Limits(t *testing.T) {
	refused := func(packed []byte, why string) {
		t.Helper()
		if _, err := extract(t, packed); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("%v, want %q", err, why)
		}
	}
	refused(pack(nil, "", "gzip", "gzip", "gzip", "gzip", "gzip", "gzip"), "layers")
	zeros := pack(make([]byte, 4<<20), "", "zstd")
	refused(append(pack(nil, "a", "tar", "zstd"), bytes.Repeat(zeros, 1000)...), "times its size")

	defer func(real func(string) (int64, error)) { capacityOf = real }(capacityOf)
	capacityOf = func(string) (int64, error) { return 1 << 20, nil }
	refused(zeros, "TMPDIR=")
}
