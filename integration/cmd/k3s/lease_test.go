package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// outage is an API server on which the lease is free, and which fails for a while.
type outage struct{ from, until time.Time }

func (o outage) RoundTrip(*http.Request) (*http.Response, error) {
	if now := time.Now(); now.After(o.from) && now.Before(o.until) {
		return nil, errors.New("no datastore")
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestHoldLease_IsLostOnlyAfterLongOutage(t *testing.T) {
	for length, wantLost := range map[time.Duration]bool{20 * time.Second: false, 40 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			from := time.Now().Add(time.Minute)
			o := outage{from, from.Add(length)}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()

			err := holdLease(ctx, &api{client: http.Client{Transport: o}, url: "https://api"})
			if errors.Is(err, errLeaseLost) != wantLost || time.Now().Before(o.until) {
				t.Errorf("outage of %v: holdLease() = %v after %v; want it lost: %t, and not during the outage",
					length, err, time.Since(from), wantLost)
			}
		})
	}
}
