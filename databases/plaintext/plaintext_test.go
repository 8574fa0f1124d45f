package plaintext

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/postgres/pgproxy"
)

// datastore has the addresses of Nodes and pods.
type datastore struct {
	addresses []string
	hangs     bool
	reads     int
}

func (d *datastore) read(ctx context.Context) ([]string, error) {
	d.reads++
	if d.hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return d.addresses, nil
}

func policyOf(d *datastore, known ...string) *Policy {
	return NewPolicy(func() []string { return known }, d.read)
}

func TestAdmit_OnlyTheClustersAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &datastore{addresses: []string{"192.0.2.7", "10.42.1.0/24", "fd42::/64", "", "agent1", "::ffff:192.0.2.8"}}
		p := policyOf(d, "192.0.2.1", "node2.lan", "198.51.100.0/30")

		for client, want := range map[string]bool{
			"127.0.0.1": true, "::1": true, "192.0.2.1": true, "198.51.100.2": true,
			"192.0.2.7": true, "192.0.2.8": true, "10.42.1.9": true, "fd42::9": true,
			"192.0.2.2": false, "198.51.100.4": false, "10.42.2.9": false, "fd43::9": false,
		} {
			err := p.Admit(t.Context(), netip.MustParseAddr(client))
			if (err == nil) != want || errors.Is(err, pgproxy.ErrUndecided) {
				t.Errorf("Admit(%s) = %v; want admitted: %t", client, err, want)
			}
			if err != nil && !strings.Contains(err.Error(), "add "+client+"/") {
				t.Errorf("Admit(%s) = %v; want the network to add", client, err)
			}
		}
		if p.Admit(t.Context(), netip.Addr{}) == nil {
			t.Error("a client without an address is admitted")
		}
	})
}

func TestAdmit_RefusedClientsShareReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const period = time.Minute
		d := new(datastore)
		p := policyOf(d)
		end := time.Now().Add(period)

		var clients sync.WaitGroup
		for range 20 {
			clients.Go(func() {
				for ; time.Now().Before(end); time.Sleep(time.Millisecond) {
					began := time.Now()
					err := p.Admit(t.Context(), netip.MustParseAddr("192.0.2.2"))
					if took := time.Since(began); err == nil || took > readGap {
						t.Errorf("Admit() = %v after %v; want a refusal within %v", err, took, readGap)
					}
				}
			})
		}
		clients.Wait()

		if limit := int(period/readGap) + 1; d.reads > limit {
			t.Errorf("%d reads in %v; want at most %d", d.reads, period, limit)
		}
	})
}

// Nodes come and go, and the datastore hangs at times.
func TestAdmit_RandomHistories(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			d := new(datastore)
			p := policyOf(d, "192.0.2.200")
			nodes, admitted, deletedAt := map[netip.Addr]bool{}, map[netip.Addr]bool{}, map[netip.Addr]time.Time{}
			var recoveredAt time.Time

			for step := range 200 {
				time.Sleep(time.Millisecond + time.Duration(random.Int64N(int64(trustFor/3))))
				ip := netip.AddrFrom4([4]byte{192, 0, 2, byte(random.IntN(4))})
				switch random.IntN(8) {
				case 0:
					d.hangs, recoveredAt = !d.hangs, time.Now()
				case 1:
					nodes[ip] = true
				case 2:
					delete(nodes, ip)
					admitted[ip], deletedAt[ip] = false, time.Now()
				}
				d.addresses = nil
				for node := range nodes {
					d.addresses = append(d.addresses, node.String())
				}

				mustAdmit := nodes[ip] && (!d.hangs || admitted[ip])
				longGone := !d.hangs && time.Since(deletedAt[ip]) > trustFor && time.Since(recoveredAt) > trustFor
				err := p.Admit(t.Context(), ip)
				switch {
				case mustAdmit && err != nil:
					t.Fatalf("seed %d, step %d: a Node is refused: %v", seed, step, err)
				case !nodes[ip] && longGone && err == nil:
					t.Fatalf("seed %d, step %d: %s is admitted, and is no Node", seed, step, ip)
				case err != nil && errors.Is(err, pgproxy.ErrUndecided) != d.hangs:
					t.Fatalf("seed %d, step %d: Admit() = %v; want undecided: %t", seed, step, err, d.hangs)
				}
				admitted[ip] = mustAdmit

				reads := d.reads
				if err := p.Admit(t.Context(), netip.MustParseAddr("192.0.2.200")); err != nil || d.reads != reads {
					t.Fatalf("seed %d, step %d: Admit(a server) = %v; want nil, without a read", seed, step, err)
				}
			}
		})
	}
}
