package snapshots

import (
	"bytes"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/kineshim/native/maintenance"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestSnapshotMessagesContainWhatWasWritten(t *testing.T) {
	for _, size := range []int{0, 1, blobBytes, blobBytes + 1, 3*blobBytes - 1, 3 * blobBytes} {
		var sent []*pb.SnapshotResponse
		b := &blobWriter{revision: 7, total: int64(size), each: func() error { return nil },
			send: func(r *pb.SnapshotResponse) error {
				sent = append(sent, r)
				return nil
			}}
		whole := bytes.Repeat([]byte("0123456789"), size/10+1)[:size]
		for rest := whole; len(rest) > 0; {
			n := min(len(rest), 70_001)
			if got, err := b.Write(rest[:n]); err != nil || got != n {
				t.Fatal(got, err)
			}
			rest = rest[n:]
		}
		if err := b.end(); err != nil {
			t.Fatal(err)
		}
		var got []byte
		for i, r := range sent {
			got = append(got, r.Blob...)
			if last := i == len(sent)-1; (r.RemainingBytes == 0) != last || len(r.Blob) > blobBytes ||
				r.Header.Revision != 7 || r.Version != maintenance.StorageVersion {
				t.Errorf("%d bytes, message %d of %d: %d bytes, %d remain", size, i, len(sent), len(r.Blob), r.RemainingBytes)
			}
		}
		if !bytes.Equal(got, whole) {
			t.Errorf("%d bytes: another content", size)
		}
	}
}

func TestBlobWriter_ReturnsSendError(t *testing.T) {
	gone := errors.New("gone")
	b := &blobWriter{each: func() error { return nil }, send: func(*pb.SnapshotResponse) error { return gone }}
	if _, err := b.Write(make([]byte, 2*blobBytes)); !errors.Is(err, gone) {
		t.Error(err)
	}
}

func TestBlobWriter_SendsHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		heartbeats := 0
		b := &blobWriter{last: time.Now(), each: func() error { return nil }, send: func(r *pb.SnapshotResponse) error {
			if heartbeats++; len(r.Blob) > 0 || r.RemainingBytes == 0 {
				t.Errorf("%d bytes, %d remain", len(r.Blob), r.RemainingBytes)
			}
			return nil
		}}
		for range 100 {
			time.Sleep(time.Second)
			if err := b.heartbeat(); err != nil {
				t.Fatal(err)
			}
		}
		if heartbeats != 20 {
			t.Errorf("%d messages in 100 s", heartbeats)
		}
	})
}

func TestHoldExpiresWhenTheClientStopsReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var released atomic.Int32
		h := newTimedHold(func() { released.Add(1) }, time.Minute)
		for range 5 {
			time.Sleep(59 * time.Second)
			if err := h.extend(); err != nil || released.Load() != 0 {
				t.Fatalf("the hold of a slow client expired: %v", err)
			}
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if released.Load() != 1 || !h.expired.Load() {
			t.Errorf("released %d times", released.Load())
		}
		if err := h.extend(); !errors.Is(err, errSlowClient) {
			t.Errorf("extend after expiry: %v", err)
		}
		time.Sleep(time.Hour)
		h.end()
		if released.Load() != 1 {
			t.Errorf("released %d times", released.Load())
		}
	})
}

func TestTimedHold_ReleasesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var released atomic.Int32
		h := newTimedHold(func() { released.Add(1) }, time.Minute)
		h.end()
		time.Sleep(time.Hour)
		if released.Load() != 1 || h.expired.Load() {
			t.Errorf("released %d times", released.Load())
		}
	})
}
