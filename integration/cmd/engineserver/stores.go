package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"net/http"
	"sync"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/testkit/enginehost"
)

// stores are the running endpoints. It is safe for concurrent use.
type stores struct {
	farm    *enginehost.Farm
	engine  func(progress time.Duration) engine.Factory
	running sync.Map // of *enginehost.Host, by the name of its database
}

// control answers POST /new and /close. Errors have status 400 or 500, and their text.
func (s *stores) control() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /new", s.start)
	mux.HandleFunc("POST /close", s.end)
	return mux
}

// start starts an endpoint on a fresh database. The parameter progress is the interval of progress
// notifications to idle watches. It answers {"id", "address"}.
func (s *stores) start(w http.ResponseWriter, r *http.Request) {
	progress, err := time.ParseDuration(cmp.Or(r.FormValue("progress"), "0s"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	host, err := s.farm.Start(s.engine(progress), false)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	s.running.Store(host.Database, host)
	w.Header().Set("Content-Type", "application/json")
	// The client may have gone.
	_ = json.NewEncoder(w).Encode(map[string]string{"id": host.Database, "address": host.Address()})
}

// end stops the endpoint whose ID is in the parameter id.
func (s *stores) end(w http.ResponseWriter, r *http.Request) {
	host, runs := s.running.LoadAndDelete(r.FormValue("id"))
	if !runs {
		http.Error(w, "no such id", http.StatusBadRequest)
		return
	}
	if err := s.farm.End(host.(*enginehost.Host)); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// close stops all endpoints. The databases disappear with their server.
func (s *stores) close() (err error) {
	for _, host := range s.running.Range {
		err = errors.Join(err, host.(*enginehost.Host).Close())
	}
	return errors.Join(err, s.farm.Close())
}
