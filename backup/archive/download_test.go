package archive

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"kineshim/backup/store"
)

// breaking is a store whose connections break after the listed numbers of bytes; -1 doesn't connect.
type breaking struct {
	store.Store
	content []byte
	after   []int
}

var errBroken = errors.New("connection reset")

func (b *breaking) Get(context.Context, string) (io.ReadCloser, error) {
	if len(b.after) == 0 {
		return io.NopCloser(bytes.NewReader(b.content)), nil
	}
	n := b.after[0]
	if b.after = b.after[1:]; n < 0 {
		return nil, errBroken
	}
	return io.NopCloser(io.MultiReader(bytes.NewReader(b.content[:n]), iotest.ErrReader(errBroken))), nil
}

func TestDownload_ContinuesWhileItGetsFurther(t *testing.T) {
	content := []byte("0123456789")
	for _, c := range []struct {
		after []int
		want  error
	}{{[]int{-1, 2, 1, -1, 3, 4, 5, 6, 9}, nil}, {[]int{5, 5, 4, -1}, errBroken}, {[]int{-1, -1, -1, -1}, errBroken}} {
		synctest.Test(t, func(t *testing.T) {
			var got []byte
			d, err := (&Archive{Store: &breaking{content: content, after: c.after}}).download(t.Context(), "object")
			if err == nil {
				got, err = io.ReadAll(d)
			}
			if !errors.Is(err, c.want) || err == nil && !bytes.Equal(got, content) {
				t.Errorf("%v: %q, %v", c.after, got, err)
			}
		})
	}
}
