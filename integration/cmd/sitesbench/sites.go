package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"

	"kineshim/integration/harness/cluster"
	"kineshim/status/overview"
	"kineshim/status/statuspage"
	"kineshim/testkit/baresite"
)

// addSites joins bare sites to the running witness, and starts each while the next one joins.
func (b *bench) addSites(ctx context.Context, count int) error {
	errs := make([]error, count)
	var starting sync.WaitGroup
	defer starting.Wait()

	for i := range count {
		site, err := baresite.New(b.cluster.Dir(), fmt.Sprintf("127.0.0.1:%d", b.cluster.Ports(cluster.Witness).Raft))
		if err != nil {
			return err
		}
		if err := b.cluster.Join(ctx, cluster.Witness, site.Enrolment); err != nil {
			return err
		}

		b.online = append(b.online, site)
		starting.Go(func() { errs[i] = site.Start(ctx) })
	}

	starting.Wait()
	return errors.Join(errs...)
}

func (b *bench) stopSites(count int) error {
	errs := make([]error, count)
	var stopping sync.WaitGroup
	for i, site := range b.online[:count] {
		stopping.Go(func() { errs[i] = site.Stop() })
	}
	stopping.Wait()

	b.online = b.online[count:]
	return errors.Join(errs...)
}

// terms returns the sum of the bare sites' Raft terms.
func (b *bench) terms() (sum uint64) {
	for _, site := range b.online {
		sum += site.Term()
	}
	return sum
}

// healthySites counts the bare sites that reach the witness, and that it shows as healthy.
func (b *bench) healthySites(ctx context.Context) (count int, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	body, err := b.get(ctx, "view.json")
	if err != nil {
		return 0, err
	}
	defer body.Close()

	var view statuspage.View
	if err := json.NewDecoder(body).Decode(&view); err != nil {
		return 0, err
	}
	states := map[string]overview.State{}
	for _, line := range view.Sites {
		states[line.ID] = line.State
	}

	for _, site := range b.online {
		if site.ReachesWitness() && states[site.ID] == overview.Good {
			count++
		}
	}
	return count, nil
}

// openPage reads the page's events, as a browser does. closePage fails if they have ended early.
func (b *bench) openPage(ctx context.Context) (closePage func() error, err error) {
	ctx, cancel := context.WithCancel(ctx)
	body, err := b.get(ctx, "events")
	if err != nil {
		cancel()
		return nil, err
	}

	ended := make(chan error, 1)
	go func() {
		defer body.Close()
		_, err := io.Copy(io.Discard, body)
		ended <- err
	}()

	return func() error {
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			return errors.Join(errors.New("the witness has closed the page"), err)
		}
		return nil
	}, nil
}

func (b *bench) get(ctx context.Context, part string) (io.ReadCloser, error) {
	url := b.cluster.HTTPURL(cluster.Witness) + "/status/" + part
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}

	if response.StatusCode != http.StatusOK {
		response.Body.Close()
		return nil, fmt.Errorf("%s: %s", url, response.Status)
	}
	return response.Body, nil
}
