package alarm

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/testkit/testenv"
)

const (
	siteIsUnreachable = "SITE UNREACHABLE"
	siteIsReachable   = "The site is reachable again."
	keptServing       = "The servers kept serving."
)

var claimsOutage = regexp.MustCompile(`(?i)datastore (is )?unavailable`)

// site is a world with a remote witness.
type site struct {
	*world
	// localChannel means that the servers can send without the uplink.
	localChannel bool
}

func newSite(t *testing.T, alarms string, settings config.Alarms) *site {
	s := &site{world: newWorld(t, alarms)}
	s.remote = true
	for name, m := range s.members {
		m.settings = settings
		s.revive(name)
	}

	s.pass(time.Minute)
	return s
}

func (s *site) setUplink(up bool) {
	s.members["w"].isolated = !up
	s.members["a"].offline = !up && !s.localChannel
	s.members["b"].offline = s.members["a"].offline
	s.armed = up
}

// setPower switches both servers. They serve as soon as they run, which leaves no outage in their journals.
func (s *site) setPower(on bool) {
	for _, name := range []string{"a", "b"} {
		if s.members[name].dead = !on; on {
			s.revive(name)
		}
	}
	s.armed = on && !s.members["w"].isolated
}

func (s *site) loseUplink(d time.Duration) {
	s.setUplink(false)
	s.pass(d)
	s.setUplink(true)
}

func (s *site) requireText(m Message, parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		if !strings.Contains(m.Text, part) {
			s.t.Errorf("the message lacks %q:\n%s", part, m.Text)
		}
	}
}

func TestSite_WaitsFiveMinutesUnlessConfigured(t *testing.T) {
	for configured, want := range map[time.Duration]time.Duration{
		0: 5 * time.Minute, config.DefaultNobodyServesAfter: 30 * time.Second, 10 * time.Minute: 10 * time.Minute,
	} {
		s := newSite(t, "w", config.Alarms{NobodyServesAfter: configured})
		s.setUplink(false)
		s.pass(want)
		s.expect()

		s.pass(tick)
		s.expect("w nobody_serves wrong")
		s.requireText(s.last(), siteIsUnreachable, "uplink", "power", "code: datastore_unavailable")

		s.setUplink(true)
		s.pass(2 * time.Minute)
		s.expect("w nobody_serves well")
		s.requireText(s.last(), siteIsReachable, keptServing, "No action is required")
	}
}

func TestSite_PowerCutIsNotCalledService(t *testing.T) {
	s := newSite(t, "abw", config.Alarms{})
	s.setPower(false)
	s.pass(10 * time.Minute)
	s.setPower(true)
	restarted := s.now
	s.pass(2 * time.Minute)

	s.expect("w nobody_serves wrong", "w nobody_serves well")
	s.requireText(s.last(), siteIsReachable, "serving since "+clock(restarted)[:16])

	want := []string{"fault: w could not reach the site (for 10m0s)"}
	if got := s.members["a"].history(); !slices.Equal(got, want) {
		t.Errorf("history = %q; want %q", got, want)
	}
}

func TestSite_ServerStillReportsAnOutage(t *testing.T) {
	s := newSite(t, "aw", config.Alarms{NotArmedAfter: time.Hour})
	s.loseUplink(10 * time.Minute)
	s.expect("w nobody_serves wrong")

	s.members["a"].serves = false
	s.pass(config.DefaultNobodyServesAfter + tick)
	s.expect("a nobody_serves wrong")
	s.pass(5 * time.Minute)
	s.expect()

	s.members["a"].serves = true
	s.pass(2 * time.Minute)
	s.expect("a nobody_serves well", "w nobody_serves well")
	s.requireText(s.last(), siteIsReachable, "down: the datastore, for 5m40s")
}

func TestSite_LostUplinkDoesNotJoinShortOutages(t *testing.T) {
	s := newSite(t, "w", config.Alarms{})
	s.members["a"].serves = false
	s.pass(tick)
	s.members["a"].serves = true
	s.loseUplink(3 * time.Minute)
	s.members["a"].serves = false
	s.pass(tick)
	s.members["a"].serves = true

	s.pass(5 * time.Minute)
	s.expect()
}

func TestSite_ServerClosesOnlyWhileItHearsTheWitness(t *testing.T) {
	s := newSite(t, "aw", config.Alarms{NotArmedAfter: time.Hour})
	s.localChannel = true
	s.loseUplink(10 * time.Minute)
	s.pass(2 * tick) // the servers learn of the alarm
	s.loseUplink(10 * time.Minute)
	s.expect("w nobody_serves wrong")

	s.members["w"].offline = true
	s.pass(5 * time.Minute)
	s.expect("a nobody_serves well")
	s.requireText(s.last(), siteIsReachable, keptServing)

	s.members["w"].offline = false
	s.pass(10 * time.Minute)
	s.expect("w test news")
}

func TestSite_FailoverIsNotCalledAnOutage(t *testing.T) {
	s := newSite(t, "w", config.Alarms{})
	s.takeOver("b", "the primary is silent")
	s.loseUplink(2 * time.Minute)

	s.expect("w failed_over news")
	s.requireText(s.last(), "b has taken over from a.")
}

func TestSite_HostIsNotifiedToo(t *testing.T) {
	s := newSite(t, "", config.Alarms{})
	h := &sharedHost{world: s.world}
	s.setUplink(false)
	h.receives("office nobody_serves wrong")
	s.setUplink(true)
	h.receives("office nobody_serves well")
}

// period is a time in which a fault was injected. until is zero while it lasts.
type period struct{ from, until time.Time }

type periods []period

func (all periods) isOpen() bool { return len(all) > 0 && all[len(all)-1].until.IsZero() }

func (all *periods) set(open bool, now time.Time) {
	switch {
	case open && !all.isOpen():
		*all = append(*all, period{from: now})
	case !open && all.isOpen():
		(*all)[len(*all)-1].until = now
	}
}

// lasting returns how long the current one has lasted; 0 if there is none.
func (all periods) lasting(now time.Time) time.Duration {
	if !all.isOpen() {
		return 0
	}
	return now.Sub(all[len(all)-1].from)
}

// within returns how much of the time between from and until they cover.
func (all periods) within(from, until time.Time) (total time.Duration) {
	for _, p := range all {
		start := slices.MaxFunc([]time.Time{p.from, from}, time.Time.Compare)
		end := slices.MinFunc([]time.Time{cmp.Or(p.until, until), until}, time.Time.Compare)
		total += max(0, end.Sub(start))
	}
	return total
}

// siteJudge compares messages and histories with the injected faults. It never looks into a notifier.
type siteJudge struct {
	*site
	log       *judge
	siteAfter time.Duration
	// unreachable is when the witness was cut off, for whatever reason. down is when the datastore was
	// unavailable, and witnessed when a server was running to see that.
	unreachable, down, witnessed periods
	// undelivered is when a server last couldn't send.
	undelivered time.Time
	// siteOpen and outageOpen are what the receiver believes.
	siteOpen, outageOpen bool
}

func (j *siteJudge) run(d time.Duration) {
	a := j.members["a"]
	j.unreachable.set(a.dead || j.members["w"].isolated, j.now)
	j.down.set(a.dead || !a.serves, j.now)
	j.witnessed.set(!a.dead && !a.serves, j.now)

	for range d / tick {
		if a.dead || a.offline {
			j.undelivered = j.now
		}

		before := len(j.messages)
		j.pass(tick)
		for _, m := range j.messages[before:] {
			j.receive(m)
		}
		j.checkDeadlines()
	}
}

func (j *siteJudge) receive(m Message) {
	require := func(ok bool, violation string) { j.t.Helper(); j.log.require(ok, "%s:\n%s", violation, m.Text) }
	j.log.note("  got %s %s %s: %s", m.Node, m.Kind, m.State, m.Headline)
	if m.Kind != NobodyServes {
		require(!claimsOutage.MatchString(m.Text) || j.witnessed.isOpen(), "a false outage")
		return
	}

	aboutSite := strings.Contains(m.Headline, siteIsUnreachable) || strings.Contains(m.Headline, siteIsReachable)
	switch {
	case aboutSite && m.State == stateFiring:
		require(j.unreachable.lasting(j.now) > j.siteAfter, "too early")
		require(!j.siteOpen, "a duplicate")
		require(!claimsOutage.MatchString(m.Text), "a false outage")
		j.siteOpen = true
	case aboutSite:
		wasDown := j.down.within(m.Since.Add(-time.Second), j.now) > 0
		require(!j.unreachable.isOpen() && !j.down.isOpen(), "a false resolution")
		require(j.siteOpen, "a duplicate")
		require(strings.Contains(m.Text, keptServing) != wasDown, "a false verdict")
		require(wasDown || !strings.Contains(m.Text, "down:"), "a false outage")
		j.siteOpen = false
	case m.State == stateFiring:
		require(j.witnessed.isOpen(), "a false outage")
		j.outageOpen = true
	default:
		require(j.witnessed.within(m.Since.Add(-tick), m.Since.Add(tick)) > 0, "no outage began then")
		require(!j.witnessed.isOpen(), "a false resolution")
		j.outageOpen = false
	}
}

func (j *siteJudge) checkDeadlines() {
	j.log.require(j.siteOpen || j.unreachable.lasting(j.now) <= j.siteAfter+tick, "the unreachable site isn't reported")

	serverCanSend := j.members["a"].alarms && j.now.Sub(j.undelivered) > settled
	isOverdue := j.witnessed.lasting(j.now) > config.DefaultNobodyServesAfter+2*tick
	j.log.require(j.outageOpen || !serverCanSend || !isOverdue, "the outage isn't reported")
}

// checkHistories requires that each outage in a member's history began while a server saw one.
func (j *siteJudge) checkHistories() {
	for name, m := range j.members {
		for _, f := range slices.Concat(m.journal.read().Faults.Incidents()...) {
			isTrue := j.witnessed.within(f.From, f.From.Add(tick)) > 0 && j.down.within(f.Until.Add(-tick), f.Until) > 0
			j.log.require(f.Code != health.DatastoreUnavailable || isTrue, "the history of %s has %+v", name, f)
		}
	}
}

func (j *siteJudge) inject(r *rand.Rand) {
	a, w := j.members["a"], j.members["w"]
	pick := func(ticks ...time.Duration) time.Duration { return tick * ticks[r.IntN(len(ticks))] }

	switch n := r.IntN(8); {
	case a.dead || n == 0:
		j.log.note("power: %v", a.dead)
		j.setPower(a.dead)
	case !a.serves && n < 5, n == 1:
		a.serves = !a.serves
		j.log.note("serving: %v", a.serves)
	case n == 2:
		j.log.note("the line flaps")
		for range 2 + r.IntN(8) {
			j.setUplink(false)
			j.run(pick(1, 4, 9, 27))
			j.setUplink(true)
			j.run(pick(1, 2))
		}
	default:
		j.log.note("uplink: %v", w.isolated)
		j.setUplink(w.isolated)
	}
	j.run(pick(1, 2, 4, 9, 28, 33, 60))
}

func TestSite_MessagesMatchTheFaults(t *testing.T) {
	testenv.Slow(t, "simulates hours")
	for seed := range 3 * *seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 2))
			alarms := []string{"abw", "abw", "aw", "w"}[r.IntN(4)]
			settings := config.Alarms{NobodyServesAfter: []time.Duration{0, 0, config.DefaultNobodyServesAfter}[r.IntN(3)]}

			s := newSite(t, alarms, settings)
			s.localChannel = r.IntN(2) == 0
			j := &siteJudge{site: s, log: &judge{world: s.world}}
			j.siteAfter = cmp.Or(settings.NobodyServesAfter, 5*time.Minute)
			for range 12 {
				j.inject(r)
			}

			j.log.note("all faults end")
			j.members["a"].serves = true
			j.setUplink(true)
			if j.members["a"].dead {
				j.setPower(true)
			}
			j.run(settled)
			j.log.require(!j.siteOpen && !j.outageOpen, "an alarm stays open")
			j.checkHistories()
		})
	}
}
