package site

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// TestPowerCutBenchmark is make workloads-bench. It has no limits.
func TestPowerCutBenchmark(t *testing.T) {
	rounds, _ := strconv.Atoi(os.Getenv("ROUNDS"))
	if rounds == 0 {
		t.Skip("make workloads-bench runs it")
	}
	s := newShop(t)
	s.installIngress()
	s.installPlugs()
	cases := []struct {
		name           string
		primary, leads bool
		seconds        [4][]float64
	}{
		{name: "the primary, with the controllers' leader", primary: true, leads: true},
		{name: "the primary, without it", primary: true},
		{name: "the standby, with it", leads: true},
	}
	for range rounds {
		for i := range cases {
			c := &cases[i]
			for j, d := range s.cutPower(c.primary, c.leads) {
				c.seconds[j] = append(c.seconds[j], d.Seconds())
			}
			s.Logf("%s: %.1f", c.name, c.seconds)
		}
	}
	s.requireOneWriter()
	table := "seconds, median (highest): two replicas | one replica | StatefulSet | DNS"
	for _, c := range cases {
		table += "\n" + c.name
		for _, all := range c.seconds {
			slices.Sort(all)
			table += fmt.Sprintf(" | %.1f (%.1f)", all[len(all)/2], all[len(all)-1])
		}
	}
	t.Log(table)
}

// cutPower returns how long web, till and db had failed or delayed requests, and how long CoreDNS didn't know
// till's new pod. Traefik and CoreDNS watch the victim.
func (s *shop) cutPower(primary, leads bool) (outages [4]time.Duration) {
	leader := s.Node1.until("k3s kubectl -n kube-system get lease kube-controller-manager -o jsonpath={..holderIdentity}")
	victim := s.Node1
	if strings.HasPrefix(leader, victim.Name) != leads {
		victim = s.Node2
	}
	s.gather(victim)
	s.promote(map[bool]*Host{true: victim, false: s.other(victim)}[primary])
	s.tieWatches(victim)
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
	outages[3] = time.Since(cut)
	for _, port := range []int{tillPort, dbPort} {
		s.await("an application moves", func() string { return problem(s.request(port)) })
	}
	time.Sleep(3 * time.Second) // longer than Traefik delays a change
	var stopping sync.WaitGroup
	for i, result := range results {
		stopping.Go(func() {
			all := result()
			outages[i] = max(0, all.lastFailure.Sub(cut), all.lastDelayed.Sub(cut))
			s.Logf("application %d: the last failure after %v: %v", i, max(0, all.lastFailure.Sub(cut)), all.lastError)
		})
	}
	stopping.Wait()
	s.readmit(victim)
	return outages
}
