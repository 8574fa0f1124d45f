package vip

import (
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"kineshim/internal/process/loglimit"
)

const (
	// probeAgain and probeFor: two probes, and 120 ms for a reply. RFC 5227 requires seconds, but that
	// is for hosts that choose an address themselves. This one was chosen by an operator, and clients
	// are waiting. Hosts on the same segment answer within a millisecond.
	probeAgain, probeFor = 50 * time.Millisecond, 120 * time.Millisecond
	// retryEvery is the pause after a failure to take an address.
	retryEvery = time.Second
	// watchEvery is how often the holder asks whether another host claims its address too.
	watchEvery = 5 * time.Second
	// claimLasts is how long a claim counts if it isn't repeated.
	claimLasts = 2*watchEvery + time.Second
	// briefly is how soon after leaving an address this node may take it again without asking the
	// neighbors.
	briefly = time.Second
	// reopenEvery is the pause between attempts to listen on a link that is down.
	reopenEvery = 200 * time.Millisecond
	// contestEvery limits how often the address is announced again because the other data node's
	// kernel has answered for it.
	contestEvery = 200 * time.Millisecond
	// seekEvery is the shortest time between two checks whether the host's own address has moved to
	// another interface. Each container that starts changes addresses.
	seekEvery = 200 * time.Millisecond
	// idleEvery is how often a node without the role checks where the address would go, that none
	// was left behind, and who has it. So it need not ask when clients are waiting.
	idleEvery = 2 * time.Second
)

// announceAt is when the address is announced after an address was taken or a link came back:
// repeatedly while the old holder's kernel may still answer (leaseFor and a second for its timer),
// and once after that. Later it is repeated every announceEvery, for hosts that were down.
var announceAt = []time.Duration{0, 100 * time.Millisecond, 300 * time.Millisecond, 600 * time.Millisecond,
	time.Second, 1500 * time.Millisecond,
	2 * time.Second, 2500 * time.Millisecond, 3 * time.Second, 3500 * time.Millisecond, 4 * time.Second}

const announceEvery = 30 * time.Second

// keeper takes, holds and releases one address. All its fields except status belong to the
// goroutine that calls step.
type keeper struct {
	vip      VIP
	role     Role
	host     Host
	member   func() []netip.Addr
	peerMACs func() []string
	inTouch  func() bool
	// peerHolds reports whether the other data node has the address, by its last message.
	peerHolds func() bool
	// peerAnswers reports whether it should then answer probes.
	peerAnswers func() bool
	drain       drainFuncs
	peerConns   func() []Connection // nil: none are known
	conns       *Connections
	onClaim     func(Claim)
	hook        *hook
	log         *slog.Logger

	serving  bool      // the role at the last check
	servesAt time.Time // since when
	place    Place
	placed   bool // place is known
	segment  Segment
	up       bool // the interface's last known state
	// lastInterface is that of the last place. Unlike place, it outlasts the loss of the subnet.
	lastInterface string
	// hostChanged: the host's interfaces or their addresses have changed since soughtAt.
	hostChanged bool
	soughtAt    time.Time

	ending   bool      // Run is about to return, so this node takes no address anymore
	leftRole time.Time // since when the address has stayed without the role; zero: it hasn't

	held    bool
	putAt   time.Time // the last renewal
	lateAt  time.Time // the last renewal that came after the address may have expired
	leftAt  time.Time
	probing bool
	// The first probe of the current round; while the address is held, the last one.
	probedAt time.Time
	probes   int
	// askedBefore is the last probe before the current round.
	askedBefore time.Time
	notUntil    time.Time // no retry before
	announced   int       // how many of announceAt are done
	since       time.Time // the start of announceAt
	announcedAt time.Time // the last announcement
	muteUntil   time.Time // after an announcement or a probe could not be sent
	openedAt    time.Time // when the segment was opened
	lookedAt    time.Time // the last check while idle
	askedAt     time.Time // the last probe while idle

	oldClients oldClients
	silence    silence

	foreign   string // the MAC of a foreign host that claims the address; "": none does
	foreignAt time.Time
	peerAt    time.Time // when the other data node last answered for it

	ownMACs   []string // see hardwareAddresses
	ownMACsAt time.Time

	logLimit *loglimit.Limiter // limits log lines that other hosts on the segment can trigger

	mu     sync.Mutex // guards status
	status Status
}

// step moves the address towards where it should be, as far as possible now, and returns when to
// check again. It doesn't wait.
func (k *keeper) step(now time.Time) time.Duration {
	epoch, yes := k.role.Holds()
	yes = yes && !k.ending
	if yes != k.serving {
		k.serving, k.servesAt = yes, now
		k.hook.want(yes, epoch, k.place.Interface)
		k.notUntil, k.probing, k.silence = time.Time{}, false, silence{}
	}
	// The role is back, and the other node may have taken the address unnoticed.
	if yes && !k.leftRole.IsZero() {
		k.leftRole, k.putAt = time.Time{}, now.Add(-renewEvery)
		k.announceAnew(now)
	}
	k.reviewConflict(now)
	defer k.reportDraining(now)
	next := checkEvery
	switch {
	case k.vip.HookOnly:
		k.report(k.hook.missing(now))
		return checkEvery
	case !yes && k.held:
		k.stay(now)
	case !yes:
		k.idle(now)
	case now.Before(k.notUntil):
	case k.held:
		next = k.hold(now)
	default:
		next = k.take(now)
	}
	return max(time.Millisecond, min(next, checkEvery))
}

// idle prepares for the role, and removes what an earlier process has left.
func (k *keeper) idle(now time.Time) {
	if !k.lookedAt.IsZero() && now.Sub(k.lookedAt) < idleEvery {
		return
	}
	k.lookedAt = now
	if !k.ready(now) {
		return
	}

	k.judgeLastProbe()
	err := k.host.Remove(k.place)
	if err == nil {
		k.askedAt = now
		err = k.segment.Probe()
	}
	switch {
	case err != nil:
		k.askedAt = time.Time{}
		k.fail(now, err)
	case k.foreign != "":
		k.report(k.conflict())
	case !k.up:
		k.reportError(noCarrier(k.place.Interface))
	case k.silence.lasts():
		k.publish(k.unanswered(), true, "")
	default:
		k.report(k.hook.missing(now))
	}
}

// free reports whether no foreign host has the address, as far as known without asking: this node
// has just left it, or has asked a short time ago and can tell a foreign host from the other data
// node.
func (k *keeper) free(now time.Time) bool {
	asked := now.Sub(k.askedAt)
	waited := min(now.Sub(k.servesAt), drainFor) // for the old holder, without asking
	return k.foreign == "" && (!k.leftAt.IsZero() && now.Sub(k.leftAt) < briefly ||
		asked >= probeFor && asked <= idleEvery+probeFor+waited && len(k.peerMACs()) > 0)
}

// ready finds the interface and listens on it.
func (k *keeper) ready(now time.Time) bool {
	all, err := k.interfaces(now)
	if err != nil {
		return k.fail(now, err)
	}
	if err := k.host.Able(); err != nil {
		return k.fail(now, err)
	}
	p, err := findPlace(k.host, k.vip, all, k.member())
	if err != nil {
		// If an operator has configured the address here, this machine answers for it, so the other data
		// node must know its hardware address. If there is no place for the address now, it must still be
		// removed from where it was.
		if k.placed = errors.Is(err, ErrNotOurs); k.placed || !k.held {
			k.place = p
		}
		k.closeSegment()
		k.up = false

		inNoSubnet := errors.Is(err, ErrNoInterface) && k.vip.Interface == ""
		if link := unplugged(all, k.lastInterface); inNoSubnet && link != "" {
			err = noCarrier(link)
		}
		return k.fail(now, err)
	}
	up, moved := upOf(all, p.Index), k.placed && p.Index != k.place.Index
	if moved && k.held { // the next renewal puts it there
		_ = k.host.Remove(k.place) // otherwise it expires
		k.putAt = now.Add(-renewEvery)
	}
	if moved || up && !k.up || k.placed && p.MAC.String() != k.place.MAC.String() {
		k.closeSegment()
		k.announceAnew(now)
	}
	k.place, k.placed, k.up, k.lastInterface = p, true, up, p.Interface
	if k.segment != nil && !k.segment.Broken() {
		return true
	}
	if k.segment != nil && now.Sub(k.openedAt) < reopenEvery {
		// It broke as soon as it was opened: the link is down, so nothing can be received.
		return true
	}
	k.closeSegment()
	if k.segment, err = k.host.Open(p, k.onClaim); err != nil {
		k.segment = nil
		return k.fail(now, err)
	}
	k.openedAt = now
	return true
}

// follow moves the address if the host's own has moved to another interface, such as a new bridge.
// The host may also have none at the moment, while DHCP renews it. Then the address stays.
func (k *keeper) follow(now time.Time) {
	k.hostChanged, k.soughtAt = false, now
	all, err := k.interfaces(now)
	if err != nil {
		return
	}
	if p, err := findPlace(k.host, k.vip, all, k.member()); err == nil && p.Index != k.place.Index {
		k.log.Info("the server's own address has moved, and the virtual address with it", "from", k.place.Interface,
			"to", p.Interface)
		k.ready(now)
	}
}

func upOf(all []Interface, index int) bool {
	for _, i := range all {
		if i.Index == index {
			return i.Up
		}
	}
	return false
}

func (k *keeper) closeSegment() {
	if k.segment != nil {
		if err := k.segment.Close(); err != nil {
			k.log.Debug("close the packet socket", "error", err)
		}
		k.segment = nil
	}
}

// take checks that the address is free and then takes it.
func (k *keeper) take(now time.Time) time.Duration {
	if wait := k.leaveToOldHolder(now); wait > 0 {
		return wait
	}
	if !k.probing {
		if !k.ready(now) {
			return retryEvery
		}
		if k.free(now) {
			k.probes = 0
			return k.acquire(now)
		}
		if k.askedBefore = k.probedAt; k.askedAt.After(k.probedAt) {
			k.askedBefore = k.askedAt
		}
		k.probing, k.probes, k.probedAt = true, 0, now
	}
	since := now.Sub(k.probedAt)
	if due := since >= time.Duration(k.probes)*probeAgain && k.probes < 2; due {
		k.probes++
		if err := k.segment.Probe(); err != nil {
			k.probing = false
			k.fail(now, err)
			return retryEvery
		}
	}
	switch {
	case k.probes < 2:
		return time.Duration(k.probes)*probeAgain - since
	case since < probeFor:
		return probeFor - since
	}
	k.probing = false
	// A known claimant must miss two rounds: a busy machine may read a reply after probeFor.
	if k.foreign != "" && !k.foreignAt.Before(k.askedBefore) {
		k.notUntil = now.Add(retryEvery)
		k.report(k.conflict())
		return retryEvery
	}
	k.foreign = ""
	return k.acquire(now)
}

// acquire puts the address on the interface and announces it.
func (k *keeper) acquire(now time.Time) time.Duration {
	if !k.put(now) {
		return retryEvery
	}
	if !k.held {
		return checkEvery
	}
	k.log.Info("the virtual address is on this node", "phase", "vip", "interface", k.place.Interface,
		"mac", k.place.MAC.String())
	if k.probes > 0 && !k.peerAt.Before(k.probedAt) {
		k.log.Info("the other data node's kernel still answers for the virtual address, until the address expires there")
	}
	k.mu.Lock()
	k.status.Takeovers++
	k.mu.Unlock()
	k.announceAnew(now)
	k.noteOldClients(now)
	return k.hold(now)
}

// put adds or renews the address, and checks the role again afterwards. This process may have been
// stopped for a long time since the last check, and then the address must neither stay nor be
// announced. If it was not stopped, the next step handles an address that was held before.
func (k *keeper) put(now time.Time) bool {
	k.conns.Admit(k.vip.Address.Addr())
	had := k.held
	if err := k.host.Put(k.place); err != nil {
		k.held = false
		return k.fail(now, err)
	}
	k.held, k.putAt = true, now
	if !k.hasRole() && (!had || time.Since(now) >= renewEvery) {
		k.release(now)
	}
	return true
}

// hold renews, announces and watches the address, each when it is due.
func (k *keeper) hold(now time.Time) time.Duration {
	// Routes and names also decide between two interfaces, and change without an event.
	sought := now.Sub(k.soughtAt)
	if sought >= watchEvery || (k.hostChanged && sought >= seekEvery) {
		k.follow(now)
	}

	if age := now.Sub(k.putAt); age >= renewEvery {
		if !k.put(now) {
			k.placed = false // the interface may have been replaced
			return retryEvery
		}
		if !k.held {
			return checkEvery
		}
		if age > leaseFor {
			k.log.Warn("the virtual address was renewed late: the kernel may have removed it in the meantime",
				"late", age-renewEvery)
			k.lateAt = now
			k.announceAnew(now)
		}
	}
	if k.segment == nil || k.segment.Broken() {
		if !k.ready(now) {
			return retryEvery
		}
	}
	if err := k.speak(now); err != nil {
		k.muteUntil = now.Add(retryEvery)
		k.report(err.Error())
	} else if k.held && !now.Before(k.muteUntil) {
		k.reportHeld()
	}
	k.tickle(now)
	return min(k.putAt.Add(renewEvery).Sub(now), max(k.nextAnnouncement().Sub(now), k.muteUntil.Sub(now)))
}
