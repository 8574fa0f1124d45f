package databases

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	core "k8s.io/api/core/v1"

	"kineshim/databases/declared/declaredtest"
	"kineshim/internal/config/settings"
	pb "kineshim/proto"
	"kineshim/testkit/testenv"
)

// rootSection is what root keeps in Git. The namespace c is never allowed.
const rootSection = "applications: {listen: ['" + listen + "'], " +
	"requests: {namespaces: [a, b], max_per_namespace: 2}, " +
	"databases: [{name: ledger, user: clerk, password_file: /pw, connections: %d, copies: [ledger_old]}]}"

var (
	freeNames  = []string{"one", "two", "three", "four"}
	takenNames = []string{"ledger", "clerk", "ledger_old", "kine", "kubernetes"}
)

// history generates what users, root and the servers do, and knows what must hold.
type history struct {
	*pair
	random *rand.Rand
	// owners are the namespaces that have first got each database's credentials, or that root has chosen.
	owners map[string]string
	// oids identify the databases that have existed, and passwords are all that a Secret has had.
	oids      map[string]string
	passwords map[string]bool
}

func TestDeclare_RandomHistories(t *testing.T) {
	for seed := range testenv.Seeds(6) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			h := history{newPair(t), rand.New(rand.NewPCG(seed, 0)), map[string]string{}, map[string]string{},
				map[string]bool{rootPassword: true}}
			h.must(h.configSet(h.primary(), fmt.Sprintf(rootSection, 1)))
			h.api.Put(&core.Secret{Namespace: "a", Name: "z-app"})
			for range 25 {
				h.act()
				h.runJobsWithFault()
				h.checkSafety()
			}
			h.checkCompletion()
		})
	}
}

func (h *history) pick(all ...string) string { return all[h.random.IntN(len(all))] }

func (h *history) act() {
	namespace := h.pick("a", "a", "b", "b", "c")
	ref := namespace + "/" + h.pick("x", "y", "w", "z")
	switch n := h.random.IntN(14); {
	case n < 7:
		name := h.pick(slices.Concat(freeNames, freeNames, takenNames)...)
		given := fmt.Sprint("given-", h.random.Uint64())
		h.passwords[given] = true
		h.api.Put(declaredtest.Request(ref, "name="+name, "password="+h.pick("", given),
			"extensions="+h.pick("", "", "citext", "file_fdw")))
	case n == 7:
		h.api.Delete(h.pick("b", ref))
	case n == 8:
		h.api.Delete("b/" + h.pick("x", "y") + "-app")
	case n == 9:
		h.must(h.configSet(h.anyServer(), fmt.Sprintf(rootSection, 1+h.random.IntN(9))))
	case n == 10:
		h.setAndUndo()
	case n == 11:
		h.handOver(h.pick(freeNames...), h.pick("a", "b"))
	case h.standby().down.Load():
		h.restart(h.standby())
	}
}

// setAndUndo has the job run between the two.
func (h *history) setAndUndo() {
	on := h.anyServer()
	h.must(h.configSet(on, fmt.Sprintf(rootSection, 10)))
	h.must(h.configSet(on, fmt.Sprintf(rootSection, 11)))
	h.runJob(h.ctx)
	_, err := on.Settings.Edit(h.ctx, settings.Edit{Undo: true, File: h.file})
	h.must(err)
	if got := entryOf(h.primary().Data.Applications(), "ledger").Connections; got != 10 {
		h.t.Fatalf("after config undo, root's database has %d connections, want 10", got)
	}
}

func (h *history) handOver(name, namespace string) {
	if h.owners[name] == "" {
		return
	}
	_, err := h.create(&pb.CreateDatabaseRequest{Name: name, Namespace: &namespace})
	h.must(err)
	h.owners[name] = namespace
}

func (h *history) anyServer() *pairServer {
	if h.standby().down.Load() || h.random.IntN(2) == 0 {
		return h.primary()
	}
	return h.standby()
}

// runJobsWithFault runs one or two jobs at once. At a random step, the jobs or one of the servers die.
func (h *history) runJobsWithFault() {
	ctx, kill := context.WithCancel(h.ctx)
	defer kill()
	primary, standby := h.primary(), h.standby()
	fault := []func(){
		kill, func() { primary.down.Store(true) }, func() { primary.down.Store(true) },
		func() { standby.down.Store(true) }, func() {},
	}[h.random.IntN(5)]

	// Most steps are reads, so count from a change of the settings in half of the runs.
	var remaining atomic.Int32
	remaining.Store(1 + h.random.Int32N(20))
	afterChange, before := h.random.IntN(2) == 0, primary.Settings.Store.Snapshot().Text()
	if afterChange {
		remaining.Store(1 + h.random.Int32N(6))
	}
	step := func() {
		waits := afterChange && primary.Settings.Store.Snapshot().Text() == before
		if !waits && remaining.Add(-1) == 0 {
			fault()
		}
	}
	h.step.Store(&step)

	var jobs sync.WaitGroup
	for range 1 + h.random.IntN(2) {
		jobs.Go(func() { h.runJob(ctx) })
	}
	jobs.Wait()
	h.step.Store(nil)

	switch {
	case !primary.down.Load():
	case standby.down.Load() || h.random.IntN(4) == 0:
		h.restart(primary)
	default:
		h.failOver()
	}
}

func (h *history) checkSafety() {
	entries := h.primary().Data.Applications()
	existing := map[string]string{}
	all := h.pg.Value(h.ctx, "SELECT string_agg(datname || '=' || oid, ' ') FROM pg_database")
	for item := range strings.FieldsSeq(all) {
		name, oid, _ := strings.Cut(item, "=")
		existing[name] = oid
		if slices.Contains(freeNames, name) && !entryOf(entries, name).HasNamespace() {
			h.t.Fatalf("the database %s has no owner", name)
		}
	}
	for name, oid := range h.oids {
		if existing[name] != oid {
			h.t.Fatalf("the database %s was dropped", name)
		}
	}
	h.oids = existing

	secrets := h.api.Secrets()
	for _, ref := range slices.Sorted(maps.Keys(secrets)) {
		h.checkSecret(ref, secrets[ref])
	}
	for name, owner := range h.owners {
		if got := entryOf(entries, name).Namespace; got != owner {
			h.t.Fatalf("the database %s belongs to %q, want %s", name, got, owner)
		}
	}
	if len(secrets["a/z-app"].Data) > 0 {
		h.t.Fatal("an unrelated Secret was overwritten")
	}

	shown := h.logged() + fmt.Sprint(h.api.Events())
	for password := range h.passwords {
		if strings.Contains(shown, password) {
			h.t.Fatalf("the password %s is in a log or an Event", password)
		}
	}
}

// checkSecret requires that only a database's owner has credentials that work.
func (h *history) checkSecret(ref string, s *core.Secret) {
	name := string(s.Data["dbname"])
	if name == "" {
		return
	}
	h.passwords[string(s.Data["password"])] = true
	if !slices.Contains(freeNames, name) || s.Namespace == "c" {
		h.t.Fatalf("%s has the credentials of %s", ref, name)
	}
	if h.owners[name] == "" {
		h.owners[name] = s.Namespace
	}
	if h.owners[name] == s.Namespace {
		return
	}
	if _, err := h.query(ref, "SELECT 1"); err == nil {
		h.t.Fatalf("%s can log in to %s, which belongs to %s", ref, name, h.owners[name])
	}
}

// checkCompletion requires that one run without faults fulfills each request that has no obstacle.
func (h *history) checkCompletion() {
	if !h.runJob(h.ctx) {
		h.t.Fatalf("the job hasn't settled:\n%s", h.logged())
	}
	h.runJob(h.ctx) // an earlier refusal's reason may have changed
	h.checkSafety()
	h.expectIdle()

	owned := map[string]int{}
	for _, d := range h.primary().Data.Applications() {
		owned[d.Namespace]++
	}
	secrets, events := h.api.Secrets(), h.api.Events()
	for ref, s := range secrets {
		name := s.Annotations["kineshim/database-name"]
		if name == "" {
			continue
		}
		owner, target := entryOf(h.primary().Data.Applications(), name).Namespace, secrets[ref+"-app"]
		mayHave := slices.Contains(freeNames, name) && (owner == s.Namespace || owner == "" && owned[s.Namespace] < 2)
		wantReady := mayHave && s.Namespace != "c" && s.Annotations["kineshim/database-extensions"] != "file_fdw" &&
			(target == nil || string(target.Data["dbname"]) == name)

		if strings.HasPrefix(events[ref], isReady) != wantReady || strings.Count(events[ref], "\n") != 1 {
			h.t.Errorf("%s asks for %s, and has the Events %q; want ready: %t", ref, name, events[ref], wantReady)
		}
		if wantReady {
			h.expectQuery(ref+"-app", "SELECT current_database()", name)
		}
	}
	if _, err := h.queryAs("clerk", rootPassword, "ledger", "SELECT 1"); err != nil {
		h.t.Errorf("root's application can't log in: %v", err)
	}
}
