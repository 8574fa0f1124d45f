package restarts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/k3s/k3sdata"
)

// RequestKey has the latest Request, as JSON.
const RequestKey = "/kineshim/restart/request"

var (
	// ErrInProgress refuses what must not happen during a rolling restart.
	ErrInProgress = errors.New("a rolling restart is in progress")

	errInvalid = errors.New("the key " + RequestKey + " is invalid")
	errChanged = errors.New("the request has just changed")
)

// Store is the request's key in one cluster's datastore.
type Store struct {
	KV      etcdserverpb.KVClient
	Cluster string
}

// Load returns the latest request. One that was restored from another cluster doesn't count.
func (s Store) Load(ctx context.Context) (Request, error) {
	value, err := k3sdata.Value(ctx, s.KV, RequestKey)
	if err != nil {
		return Request{}, err
	}
	return s.parse(value)
}

func (s Store) parse(value []byte) (q Request, _ error) {
	if value == nil {
		return q, nil
	}

	if json.Unmarshal(value, &q) != nil || !q.isValid() {
		return Request{}, fmt.Errorf("%w; to delete it: %s", errInvalid, CancelCommand)
	}
	if q.Cluster != s.Cluster {
		return Request{}, nil
	}
	return q, nil
}

func (q Request) isValid() bool {
	const maxIDBytes = 64

	for _, t := range q.Turns {
		knownPhase := slices.Contains([]Phase{Asked, Acknowledged, Begun, Back, Skipped}, t.Phase)
		if _, knownAction := wordings[t.Action]; !knownAction || !knownPhase {
			return false
		}
	}
	return q.ID != "" && len(q.ID) <= maxIDBytes && q.Turns[0].Server != q.Turns[1].Server
}

// RequireIdle returns ErrInProgress, with what to do, if that is so.
func (s Store) RequireIdle(ctx context.Context) error {
	q, err := s.Load(ctx)
	if err != nil {
		return err
	}
	return q.requireIdle()
}

func (q Request) requireIdle() error {
	begun, _ := q.find(Begun)
	switch {
	case !q.InProgress():
		return nil
	case q.isOpen():
		return fmt.Errorf("%w: %s\nTo wait for it: %s", ErrInProgress, q.Progress(), FollowCommand)
	case begun.Waiting != "":
		return fmt.Errorf("%w: %s\nFirst fix what %s has reported, and check that it is still running",
			ErrInProgress, q.Progress(), begun.Server)
	}
	return fmt.Errorf("%w: %s\nFirst get %s running and healthy. If it has never gone down, run there: %s",
		ErrInProgress, q.Progress(), begun.Server, wordings[begun.Action].byHand)
}

// Submit stores a new request, unless another one is in progress.
func (s Store) Submit(ctx context.Context, q Request) error {
	return s.update(ctx, q, Request.requireIdle)
}

// swap stores a request, unless the key has changed since it had old.
func (s Store) swap(ctx context.Context, old, q Request) error {
	return s.update(ctx, q, func(current Request) error {
		current.Asked = old.Asked // it is constant, and its location can't be compared
		if current != old {
			return errChanged
		}
		return nil
	})
}

func (s Store) update(ctx context.Context, q Request, permit func(current Request) error) error {
	return k3sdata.Update(ctx, s.KV, RequestKey, func(value []byte) ([]byte, error) {
		current, err := s.parse(value)
		if err != nil {
			return nil, err
		}
		if err := permit(current); err != nil {
			return nil, err
		}
		return json.Marshal(q)
	})
}

// Cancel keeps further turns from beginning, and dismisses a problem. It deletes an invalid key.
func (s Store) Cancel(ctx context.Context, operator string) (q Request, err error) {
	err = k3sdata.Update(ctx, s.KV, RequestKey, func(value []byte) ([]byte, error) {
		var invalid error
		if q, invalid = s.parse(value); invalid != nil {
			return nil, nil
		}
		if !q.isOpen() && !q.Failed() {
			return value, nil
		}

		q.Canceled = operator + " has asked for that"
		return json.Marshal(q)
	})
	return q, err
}

// reason returns an error as a line for the request; "" for nil.
func reason(err error) string {
	if err == nil {
		return ""
	}
	return strings.TrimSuffix(fmt.Sprintf("%.800s", strings.Join(strings.Fields(err.Error()), " ")), ".")
}
