package envelope

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
)

const name = "folder/object"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func generate(t *testing.T) (string, *Key) {
	recovery, k, err := Generate()
	if err != nil {
		t.Fatal(err)
	}
	return recovery, k
}

func noise(n int) []byte {
	return must(io.ReadAll(io.LimitReader(rand.NewChaCha8([32]byte{}), int64(n))))
}

func seal(t *testing.T, k *Key, body []byte) []byte {
	var b bytes.Buffer
	err := k.Seal(&b, Header{Name: name, Previous: "before"}, func(w io.Writer) error {
		_, err := w.Write(body)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func open(k *Key, from io.Reader) ([]byte, error) {
	r, err := k.Open(from, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func TestKey_RoundTripWithBothKeysAndPlainLibraries(t *testing.T) {
	recovery, k := generate(t)
	for _, body := range [][]byte{nil, []byte("x"), noise(200 << 10)} {
		object := seal(t, k, body)
		for _, file := range [][]byte{[]byte(recovery), k.Encode()} {
			if got, err := open(must(ParseKey(file)), bytes.NewReader(object)); err != nil || !bytes.Equal(got, body) {
				t.Errorf("read %d of %d bytes: %v", len(got), len(body), err)
			}
			plain := must(age.Decrypt(bytes.NewReader(object), must(age.ParseIdentities(bytes.NewReader(file)))...))
			got, err := must(zstd.NewReader(nil)).DecodeAll(must(io.ReadAll(plain)), nil)
			if err != nil || !bytes.Equal(got, body) {
				t.Errorf("age and zstd read %d of %d bytes: %v", len(got), len(body), err)
			}
		}
	}
	if bytes.Contains(k.Encode(), []byte(recovery)) {
		t.Error("the servers' file has the recovery key")
	}
}

func TestReader_TruncationsAndFlippedBitsAreDamage(t *testing.T) {
	_, k := generate(t)
	const chunk = 64<<10 + 16 // of age
	for _, body := range [][]byte{nil, []byte("a small body"), noise(140 << 10)} {
		object := seal(t, k, body)
		mac := bytes.Index(object, []byte("\n--- "))
		payload := mac + 1 + bytes.IndexByte(object[mac+1:], '\n') + 1 + 16
		check := func(what string, at int, altered []byte) {
			if got, err := open(k, bytes.NewReader(altered)); !errors.Is(err, ErrDamaged) || errors.Is(err, io.EOF) ||
				!bytes.HasPrefix(body, got) {
				t.Fatalf("%s at %d of %d: read %d bytes: %v", what, at, len(object), len(got), err)
			}
		}
		for at := range object {
			nearBoundary := at >= payload-1 && (at-payload+1)%chunk <= 2 || at == len(object)-1
			if len(body) != len("a small body") && !nearBoundary {
				continue
			}
			check("truncated", at, object[:at])
			flipped := slices.Clone(object)
			flipped[at] ^= 1 << (at % 8)
			check("flipped", at, flipped)
		}
		check("extended", len(object), append(object, 0))
	}
}

func TestReader_TransportErrorIsNoDamage(t *testing.T) {
	_, k := generate(t)
	object := seal(t, k, noise(140<<10))
	for _, cause := range []error{errors.New("connection reset"), io.ErrUnexpectedEOF} {
		for _, at := range []int{0, 50, 290, 1000, 100 << 10, len(object) - 1} {
			_, err := open(k, io.MultiReader(bytes.NewReader(object[:at]), iotest.ErrReader(cause)))
			if err == nil || errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), cause.Error()) {
				t.Errorf("%v at %d: %v", cause, at, err)
			}
		}
	}
}

func TestKey_RefusesForeignObjects(t *testing.T) {
	_, k := generate(t)
	_, other := generate(t)
	if _, err := open(other, bytes.NewReader(seal(t, k, nil))); !errors.Is(err, ErrWrongKey) {
		t.Errorf("another key: %v", err)
	}
	if _, err := k.Open(bytes.NewReader(seal(t, k, nil)), "folder/renamed"); !errors.Is(err, ErrDamaged) {
		t.Errorf("renamed: %v", err)
	}
	wellFormed := must(io.ReadAll(must(age.Decrypt(bytes.NewReader(seal(t, other, []byte("x"))), other.server))))
	for _, plain := range [][]byte{wellFormed, must(zstd.NewWriter(nil)).EncodeAll([]byte("no header"), nil)} {
		var b bytes.Buffer
		w := must(age.Encrypt(&b, k.recovery, k.server.Recipient()))
		must(w.Write(plain))
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := k.Open(&b, name); !errors.Is(err, ErrDamaged) {
			t.Errorf("written with the public keys: %v", err)
		}
	}
}

func TestParseKey_AsPeopleSaveIt(t *testing.T) {
	recovery, k := generate(t)
	utf16 := []byte{0xff, 0xfe}
	for _, c := range []byte(recovery + "\r\n") {
		utf16 = append(utf16, c, 0)
	}
	for what, text := range map[string]string{
		"Windows": "\ufeff" + recovery + "\r\n", "UTF-16": string(utf16), "lowercase": strings.ToLower(recovery),
		"note": "Shop 7\nkey: \"" + recovery + "\".\nbucket: x", "age-keygen": "# public key: age1abc\n" + recovery,
		"both keys": recovery + "\n" + string(k.Encode()), "both, reversed": string(k.Encode()) + recovery,
	} {
		if got, err := ParseKey([]byte(text)); err != nil || !bytes.Equal(got.Encode(), k.Encode()) {
			t.Errorf("%s: another key, or %v", what, err)
		}
	}
	for _, text := range []string{"", recovery[:73], recovery[:40] + "\n" + recovery[40:], recovery[16:], recovery + "Q"} {
		if _, err := ParseKey([]byte(text)); err == nil || strings.Contains(err.Error(), recovery[20:30]) {
			t.Errorf("a key of %d characters: %v", len(text), err)
		}
	}
}
