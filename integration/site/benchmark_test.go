package site

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// powerCut is a case of the benchmark.
type powerCut struct {
	name string
	// primary and leads say whether the victim is the primary, and the leader of Kubernetes' controllers.
	primary, leads bool
	// watchesSurvivor means that the surviving Traefik and CoreDNS don't watch the victim's API server.
	watchesSurvivor bool
}

var powerCuts = []powerCut{
	{name: "the primary, with the controllers' leader", primary: true, leads: true},
	{name: "the primary, without it", primary: true},
	{name: "the standby, with it", leads: true},
	{name: "the primary, with it; Traefik watches the survivor", primary: true, leads: true, watchesSurvivor: true},
}

// outageColumns name the results of cutPower.
var outageColumns = []string{"two replicas", "one replica", "StatefulSet", "DNS"}

// rescueSteps break an outage down, by the first line in the survivor's log that matches each.
var rescueSteps = []struct {
	name string
	line *regexp.Regexp
}{
	{"address moved", regexp.MustCompile(`the virtual address is on this node`)},
	{"replica not ready", regexp.MustCompile(`not ready.* name=web-`)},
	{"endpoints edited", regexp.MustCompile(`kind=EndpointSlice`)},
	{"watches reset", regexp.MustCompile(`reset the pods' connections`)},
	{"attempts released", regexp.MustCompile(`released connection attempts`)},
	{"pod deleted", regexp.MustCompile(`deleted the stateless pod.* name=till-`)},
}

// samples has the seconds of each round, by column.
type samples map[string][]float64

// TestPowerCutBenchmark is make workloads-bench. It has no limits.
func TestPowerCutBenchmark(t *testing.T) {
	rounds, _ := strconv.Atoi(os.Getenv("ROUNDS"))
	if rounds == 0 {
		t.Skip("run make workloads-bench")
	}
	s := newShop(t)
	s.installIngress()
	s.installPlugs()

	results := map[powerCut]samples{}
	for range rounds {
		for _, c := range powerCuts {
			if results[c] == nil {
				results[c] = samples{}
			}
			round := s.cutPower(c)
			for column, seconds := range round {
				results[c][column] = append(results[c][column], seconds)
			}
			s.Logf("%s: %v", c.name, round)
		}
	}
	s.requireOneWriter()

	var steps []string
	for _, step := range rescueSteps {
		steps = append(steps, step.name)
	}
	t.Log(medianTable(results, outageColumns))
	t.Log(medianTable(results, steps))
}

func medianTable(results map[powerCut]samples, columns []string) string {
	table := "seconds after the cut, median (highest): " + strings.Join(columns, " | ")
	for _, c := range powerCuts {
		table += "\n" + c.name
		for _, column := range columns {
			all := slices.Sorted(slices.Values(results[c][column]))
			if len(all) == 0 {
				table += " | -"
				continue
			}
			table += fmt.Sprintf(" | %.1f (%.1f)", all[len(all)/2], all[len(all)-1])
		}
	}
	return table
}

// prepareVictim returns a server that fits the case, and has till, db and one replica of web.
func (s *shop) prepareVictim(c powerCut) *Host {
	leader := s.Node1.until("k3s kubectl -n kube-system get lease kube-controller-manager -o jsonpath={..holderIdentity}")
	victim := s.Node1
	if strings.HasPrefix(leader, victim.Name) != c.leads {
		victim = s.Node2
	}
	survivor := s.other(victim)
	s.gather(victim)

	primary, watched := survivor, victim
	if c.primary {
		primary = victim
	}
	if c.watchesSurvivor {
		watched = survivor
	}
	s.promote(primary)
	s.tieWatches(survivor, watched)
	return victim
}

// cutPower returns how long web, till and db had failed or delayed requests, how long CoreDNS didn't know
// till's new pod, and when the rescueSteps happened.
func (s *shop) cutPower(c powerCut) (seconds map[string]float64) {
	victim := s.prepareVictim(c)
	old := victim.until("k3s kubectl get pod -l app=till -o jsonpath={..podIP}", "10.42.")
	results := []func() traffic{s.send(webPort), s.send(tillPort), s.send(dbPort)}

	cut := time.Now()
	victim.PowerOff()
	s.await("CoreDNS knows the new pod", func() string {
		addresses, err := s.resolveTill()
		if err == nil && slices.Contains(addresses, old) {
			err = errors.New("it has the old one")
		}
		return problem(err)
	})
	outages := []time.Duration{3: time.Since(cut)}

	for _, port := range []int{tillPort, dbPort} {
		s.await("an application moves", func() string { return problem(s.request(port)) })
	}
	time.Sleep(3 * time.Second) // longer than Traefik delays a change

	var stopping sync.WaitGroup
	for i, result := range results {
		stopping.Go(func() {
			all := result()
			failed, delayed := max(0, all.lastFailure.Sub(cut)), max(0, all.lastDelayed.Sub(cut))
			outages[i] = max(failed, delayed)
			s.Logf("%s: the last delay after %v, and the last of %d failures after %v: %v", outageColumns[i], delayed,
				all.failed, failed, all.lastError)
		})
	}
	stopping.Wait()

	seconds = s.other(victim).timeRescueSteps(cut)
	for i, column := range outageColumns {
		seconds[column] = outages[i].Round(10 * time.Millisecond).Seconds()
	}
	s.readmit(victim)
	return seconds
}

// timeRescueSteps leaves out the steps that weren't needed. The hosts share this machine's clock.
func (h *Host) timeRescueSteps(cut time.Time) map[string]float64 {
	log := h.Run(fmt.Sprintf("journalctl -q -u kineshim -o short-unix --since @%.3f", float64(cut.UnixMilli())/1000))

	seconds := map[string]float64{}
	for line := range strings.Lines(log) {
		var at float64
		if _, err := fmt.Sscan(line, &at); err != nil {
			continue // a message with several lines
		}

		for _, step := range rescueSteps {
			if _, seen := seconds[step.name]; !seen && step.line.MatchString(line) {
				seconds[step.name] = time.UnixMilli(int64(at * 1000)).Sub(cut).Round(10 * time.Millisecond).Seconds()
			}
		}
	}
	return seconds
}
