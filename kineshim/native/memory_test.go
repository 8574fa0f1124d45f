package native

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native/quota"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/testenv"

	"github.com/jackc/pgx/v5"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// smallMemory has a limit of smallLimit, which is about 2,000 short keys.
	smallMemory, smallLimit = 1 << 20, 256 << 10
	largeMemory             = 1 << 30
)

// limited is an engine whose servers have a given amount of memory.
type limited struct {
	*testEngine
	memory  atomic.Int64
	created int
}

func openLimited(t *testing.T, memoryBytes int64) *limited {
	l := &limited{testEngine: openTestEngine(t, pgtest.New(t), "limited")}
	l.restartWith(memoryBytes)
	return l
}

// restartWith starts a new engine that loads the table, as after a restart or a failover.
func (l *limited) restartWith(memoryBytes int64) {
	l.t.Helper()
	must(l.t, l.Close())
	l.memory.Store(memoryBytes)

	var err error
	l.Engine, err = Open(l.t.Context(), Config{CompactionBatch: 12, Memory: func() quota.Memory {
		return quota.Memory{Server: "node2", Bytes: l.memory.Load(), Compared: true}
	}}, l.session)
	must(l.t, err)
}

func (l *limited) connect() *pgx.Conn {
	l.t.Helper()
	conn, err := pgx.Connect(l.t.Context(), l.session.DSN(l.session.SocketDir))
	must(l.t, err)
	l.t.Cleanup(func() { _ = conn.Close(l.t.Context()) })
	return conn
}

func (l *limited) awaitBaseline() {
	l.t.Helper()
	conn := l.connect()
	testenv.Eventually(l.t, "the baseline is stored", func() error {
		return conn.QueryRow(l.t.Context(), "SELECT FROM kineshim_state WHERE baseline_bytes >= 0").Scan()
	})
}

func objectKey(n int) []byte { return fmt.Appendf(nil, "/objects/%06d", n) }

// putRange puts 20 keys in one transaction.
func (l *limited) putRange(first int) error {
	var r pb.TxnRequest
	for n := range 20 {
		put := &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: objectKey(first + n)}}
		r.Success = append(r.Success, &pb.RequestOp{Request: put})
	}
	_, err := l.Txn(l.t.Context(), new(engine.Call), &r)
	return err
}

// growTo creates keys until they have a size, or are refused.
func (l *limited) growTo(bytes int64) error {
	for ; l.Keys.Size().Keys < bytes; l.created += 20 {
		if err := l.putRange(l.created); err != nil {
			return err
		}
	}
	return nil
}

// requireLimit creates keys until they are refused, which must happen within 2% of the limit.
func (l *limited) requireLimit(want int64) {
	l.t.Helper()
	err := l.growTo(2 * want)
	if got := l.Keys.Size().Keys; !errors.Is(err, rpctypes.ErrGRPCNoSpace) || got < want*98/100 || got > want*102/100 {
		l.t.Fatalf("error %v with %d bytes of keys; want a refusal at %d", err, got, want)
	}
}

func (l *limited) deleteRange(from, to int) error {
	r := &pb.DeleteRangeRequest{Key: objectKey(from), RangeEnd: objectKey(to)}
	_, err := l.DeleteRange(l.t.Context(), new(engine.Call), r)
	return err
}

func TestMemory_OnlyNewKeysAreRefused(t *testing.T) {
	l := openLimited(t, smallMemory)
	ctx := t.Context()
	l.put("/deleted", "", 0)
	l.drop("/deleted")

	must(t, l.growTo(smallLimit*3/4))
	testenv.Until(t, "it warns", func() bool { return l.Quota.Usage().NearLimit })
	l.requireLimit(smallLimit)

	for _, when := range []string{"before a restart", "after it"} {
		for _, key := range []string{"/new", "/deleted"} {
			_, err := l.Put(ctx, new(engine.Call), &pb.PutRequest{Key: []byte(key)})
			if !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
				t.Errorf("%s: Put(%s) = %v; want NOSPACE", when, key, err)
			}
		}

		before := l.Keys.Committed()
		if err := l.putRange(l.created - 10); !errors.Is(err, rpctypes.ErrGRPCNoSpace) || l.Keys.Committed() != before {
			t.Errorf("%s: a transaction with old and new keys: %v; want NOSPACE, and no change", when, err)
		}

		must(t, l.putRange(0))
		granted, err := l.LeaseGrant(ctx, new(engine.Call), &pb.LeaseGrantRequest{TTL: 60})
		must(t, err)
		for _, key := range []string{"compact_rev_key", "/kineshim/restart/request", "/registry/masterleases/10.0.0.1"} {
			l.put(key, "", granted.ID)
		}
		_, err = l.LeaseRevoke(ctx, new(engine.Call), &pb.LeaseRevokeRequest{ID: granted.ID})
		must(t, err)

		l.restartWith(smallMemory)
	}

	for from := 0; from < 200; from += 50 {
		must(t, l.deleteRange(from, from+50))
	}
	testenv.Eventually(t, "new keys are accepted", func() error { return l.putRange(l.created) })
}

func TestMemory_HistoryOfUpdatesIsCompacted(t *testing.T) {
	l := openLimited(t, smallMemory)
	l.users("secret")
	must(t, l.growTo(smallLimit/2))

	for range 3 {
		for l.Keys.Size().Total() < smallLimit*11/10 {
			must(t, l.putRange(0))
		}
		must(t, l.putRange(l.created)) // the history is no reason to refuse it
		l.created += 20
		testenv.Until(t, "the history has shrunk", func() bool { return l.Keys.Size().Total() <= smallLimit })
	}

	if got := len(l.all(l.Keys.Committed() - 5)); got < l.created-20 {
		t.Errorf("%d keys at a recent revision; want at least %d", got, l.created-20)
	}
}

func TestMemory_AllowanceIsGrantedOnce(t *testing.T) {
	l := openLimited(t, largeMemory)
	must(t, l.growTo(2*smallLimit))
	atUpgrade := l.Keys.Size().Total()
	must(t, l.Close())
	_, err := l.connect().Exec(t.Context(), `ALTER TABLE kineshim_state DROP COLUMN baseline_bytes,
		DROP COLUMN uncompacted_minutes, DROP COLUMN uncompacted_revision`) // as in 0.7.0
	must(t, err)

	l.restartWith(smallMemory)
	if u := l.Quota.Usage(); !u.NearLimit || u.Refusing {
		t.Errorf("Usage() = %+v after the upgrade; want only the alarm", u)
	}
	l.awaitBaseline()
	must(t, l.growTo(atUpgrade*105/100))

	for range 2 {
		l.restartWith(smallMemory)
		l.requireLimit(atUpgrade * 11 / 10)
	}
}

func TestMemory_LimitFollowsSmallerServer(t *testing.T) {
	l := openLimited(t, largeMemory)
	must(t, l.growTo(smallLimit*11/10))

	l.memory.Store(smallMemory)
	testenv.Until(t, "new keys are refused", func() bool { return l.Quota.Usage().Refusing })
	l.memory.Store(2 * smallMemory)
	testenv.Until(t, "new keys are accepted", func() bool { return !l.Quota.Usage().Refusing })
	l.requireLimit(2 * smallLimit)
}

func TestMemory_RestoreMustFit(t *testing.T) {
	l := openLimited(t, largeMemory)
	must(t, l.growTo(smallLimit*12/10))
	overLimit := l.save()
	must(t, l.growTo(2*smallLimit))
	tooLarge := l.save()
	must(t, l.deleteRange(1, l.created))
	l.restartWith(smallMemory)

	options := engine.RestoreOptions{Replace: true, TempDir: t.TempDir()}
	_, err := l.Restore(t.Context(), bytes.NewReader(tooLarge), options)
	if status.Code(err) != codes.Aborted || !strings.Contains(err.Error(), "too much for node2") || len(l.all(0)) != 1 {
		t.Fatalf("Restore() = %v, and %d keys; want a refusal that changes nothing", err, len(l.all(0)))
	}

	_, err = l.Restore(t.Context(), bytes.NewReader(overLimit), options)
	must(t, err)
	l.restartWith(smallMemory)
	l.requireLimit(l.Keys.Size().Total() * 11 / 10)
}

func TestMemory_DeleteThatWouldExhaustItIsRefused(t *testing.T) {
	l := openLimited(t, smallMemory)
	l.requireLimit(smallLimit)

	err := l.deleteRange(0, l.created)
	_, advice, _ := strings.Cut(status.Convert(err).Message(), "Delete at most ")
	var atOnce int
	if _, scanErr := fmt.Sscan(advice, &atOnce); scanErr != nil || len(l.all(0)) != l.created {
		t.Fatalf("DeleteRange() = %v; want a refusal with advice, and no change", err)
	}

	for from := 0; from < l.created; from += atOnce {
		must(t, l.deleteRange(from, from+atOnce))
	}
	testenv.Eventually(t, "new keys are accepted", func() error { return l.putRange(l.created) })
}

func TestMemory_MissingCompactionIsReportedUntilClientCompacts(t *testing.T) {
	l := openLimited(t, smallMemory)
	for l.Keys.Size().History < smallLimit/3 {
		must(t, l.putRange(0))
	}
	l.awaitBaseline()
	halfAnHour := kinetable.QuotaState{UncompactedMinutes: 30, CompactedRevision: l.Keys.Compacted()}
	must(t, l.store.SaveQuotaState(t.Context(), halfAnHour))

	l.restartWith(smallMemory)
	if u := l.Quota.Usage(); u.Uncompacted != 30*time.Minute || u.NearLimit {
		t.Fatalf("Usage() = %+v after a restart; want 30 minutes without a compaction, and enough memory", u)
	}

	_, err := l.Compact(t.Context(), new(engine.Call), &pb.CompactionRequest{Revision: 2})
	must(t, err)
	testenv.Until(t, "the report ends", func() bool { return l.Quota.Usage().Uncompacted == 0 })
}
