package backups

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/volumes"
	"kineshim/volumes/recovery"
	"kineshim/volumes/restore"
)

type unavailableKV struct{ etcdserverpb.KVClient }

func (unavailableKV) Range(context.Context, *etcdserverpb.RangeRequest,
	...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	return nil, errors.New("no primary")
}

func hasForecast(all []health.Condition) bool {
	return slices.ContainsFunc(all, func(c health.Condition) bool { return c.Code == healthcode.VolumeRecoveryUnready })
}

func TestScheduler_ForecastOutlastsBriefFailureOfWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, st := backedUpOnNode2(t, "data")
		st.Volumes[0].PVC.Annotations = map[string]string{volumes.RecoverAnnotation: "15m"}
		s.Recovery = &recovery.Recoverer{Restorer: restore.Restorer{KV: unavailableKV{}}}
		r := scheduler{Server: s}

		expect := func(when string, st State, want bool) {
			t.Helper()
			r.watchRecovery(t.Context(), st, func(all []health.Condition) {
				if hasForecast(all) != want || r.sparesForecast == want {
					t.Errorf("%s: got %+v, want a forecast: %t", when, all, want)
				}
			}, true)
		}

		expect("the first failure", st, false)
		time.Sleep(forecastGrace)
		expect("a lasting failure", st, true)
		expect("no failure", State{}, true)
		expect("the next failure", st, false)
	})
}

func TestScheduler_ForecastOutlastsBriefFailureOfObserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := backedUpOnNode2(t)
		s.KV, s.Recovery = unavailableKV{}, &recovery.Recoverer{}

		var replaced []bool
		s.Run(t.Context(), func(all []health.Condition) { replaced = append(replaced, hasForecast(all)) }, func(error) {})
		if got := slices.Compact(replaced); !slices.Equal(got, []bool{false, true}) {
			t.Errorf("the reports have a forecast: %v, want only the later ones", got)
		}
	})
}
