package s3store

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"time"

	"github.com/minio/minio-go/v7"

	"kineshim/backup/store"
)

const (
	// partSize is the most that one request uploads, unless that would need more than S3's maxParts.
	partSize, maxParts = 16 << 20, 10000
	// abortTimeout is short, because it delays the return from a canceled call.
	abortTimeout = 3 * time.Second
)

// Put implements store.Store. It reads each part twice, first for its checksums, so it needs no buffer.
func (s *Store) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	if err := store.CheckName(name); err != nil {
		return err
	}
	client, err := s.addressing.client(ctx)
	if err != nil {
		return s.explain(ctx, "store "+name, err)
	}
	put := s.putWhole
	if size > partSize {
		put = s.putParts
	}
	return s.explain(ctx, "store "+name, put(ctx, client, s.prefix+name, content, size))
}

func (s *Store) putWhole(ctx context.Context, client *minio.Core, key string, content io.ReaderAt, size int64) error {
	sums, err := s.checksums(io.NewSectionReader(content, 0, size))
	if err != nil {
		return err
	}
	_, err = client.PutObject(ctx, s.bucket, key, io.NewSectionReader(content, 0, size), size,
		sums.Md5Base64, sums.Sha256Hex, minio.PutObjectOptions{DisableContentSha256: sums.DisableContentSha256})
	return err
}

func (s *Store) putParts(
	ctx context.Context, client *minio.Core, key string, content io.ReaderAt, size int64,
) (err error) {
	id, err := client.NewMultipartUpload(ctx, s.bucket, key, minio.PutObjectOptions{})
	if err != nil {
		return err
	}
	defer func() {
		if err == nil {
			return
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		if client.AbortMultipartUpload(ctx, s.bucket, key, id) != nil {
			err = fmt.Errorf("%w (an incomplete multipart upload may remain in the bucket)", err)
		}
	}()
	var parts []minio.CompletePart
	step := max(partSize, size/maxParts+1)
	for offset := int64(0); offset < size; offset += step {
		n := min(step, size-offset)
		sums, err := s.checksums(io.NewSectionReader(content, offset, n))
		if err != nil {
			return err
		}
		number := len(parts) + 1
		part, err := client.PutObjectPart(ctx, s.bucket, key, id, number, io.NewSectionReader(content, offset, n), n, sums)
		if err != nil {
			return err
		}
		parts = append(parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
	}
	_, err = client.CompleteMultipartUpload(ctx, s.bucket, key, id, parts, minio.PutObjectOptions{})
	return err
}

// checksums returns the options for one request's body. Object lock requires the MD5.
// DisableContentSha256 only turns off the framing in signed chunks, which some services store as data.
func (s *Store) checksums(body *io.SectionReader) (minio.PutObjectPartOptions, error) {
	options := minio.PutObjectPartOptions{DisableContentSha256: true}
	md5Sum, sha256Sum := md5.New(), sha256.New()
	w := io.Writer(md5Sum)
	if s.signed {
		w = io.MultiWriter(md5Sum, sha256Sum)
	}
	if n, err := io.Copy(w, body); err != nil {
		return options, err
	} else if n < body.Size() {
		return options, fmt.Errorf("the content is too short: %w", io.ErrUnexpectedEOF)
	}
	options.Md5Base64 = base64.StdEncoding.EncodeToString(md5Sum.Sum(nil))
	if s.signed {
		options.Sha256Hex = hex.EncodeToString(sha256Sum.Sum(nil))
	}
	return options, nil
}
