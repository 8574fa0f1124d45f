package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
)

var addressRows = []Row{
	{"81d", "DNS gives wrong answers for all members", "failover and cold start at the addresses that work", aOrB,
		wrongAnswers},
	{"81e", "A starts without its addresses for replication and operators, while B is down",
		"A serves, names the addresses, and listens there when they appear", "A", startsWithoutAddress},
	{"81f", "W gets a new address, while B is down", "the status names both addresses, and its remedy works", "A",
		witnessMoves},
	{"81g", "B gets a new address", "the status names both addresses, and its remedy works while A is down", "B",
		serverMoves},
}

// spareAddress is in the hosts' subnet, and unused.
const spareAddress = "10.77.0.33"

func (t *Trial) onHost(host, script string) {
	t.Do("on "+host+": "+script, func() error {
		_, err := t.Net.Run(host, "", "sh", "-ec", script)
		return err
	})
}

func (t *Trial) editConfig(node string, edit func(string) string) {
	path := filepath.Join(t.Dir(), node+".yaml")
	text, err := os.ReadFile(path)
	t.Must(err)
	t.Must(os.WriteFile(path, []byte(edit(string(text))), 0o644))
}

// failsNaming requires that a condition fails, and names the addresses.
func failsNaming(code health.Code, subject string, addresses ...string) cluster.Check {
	return func(s *proto.StatusResponse) string {
		c := cluster.Condition(s, code, subject)
		text := fmt.Sprint(c.Summary, c.Details)
		for _, address := range addresses {
			if !regexp.MustCompile(regexp.QuoteMeta(address) + `\b`).MatchString(text) {
				return fmt.Sprintf("%s doesn't name %s: %s", c.Key(), address, text)
			}
		}
		return cluster.Failing(code, subject)(s)
	}
}

func startsWithoutAddress(t *Trial) {
	t.Fault("kill-node", t.B, t.A)
	own := t.Net.Address(t.A)
	cable := strings.NewReplacer("peer: "+own, "peer: "+spareAddress, "postgres: "+own, "postgres: "+spareAddress)
	t.editConfig(t.B, cable.Replace)
	t.editConfig(t.A, func(text string) string {
		return cable.Replace(text) + "control_listen: " + spareAddress + ":2382\n"
	})

	t.Heal("kill-node", t.A)
	t.untilStatus(t.A, "A serves", armWithin, cluster.Passing(health.DatastoreUnavailable, ""))
	t.Writes(t.A)
	for _, port := range []int{t.Ports(t.A).Peer, t.Ports(t.A).Postgres, 2382} {
		t.reports(t.A, failsNaming(healthcode.ListenAddressAbsent, t.A, fmt.Sprint(spareAddress, ":", port)))
	}

	t.onHost(t.A, "ip address add "+spareAddress+"/24 dev "+testnet.Interface)
	t.Heal("kill-node", t.B)
	t.armedWith(t.A)
	t.reports(t.B, cluster.Passing(healthcode.ListenAddressAbsent, t.A))
}

// renumber gives a stopped member spareAddress instead of its own.
func (t *Trial) renumber(node string) {
	t.onHost(node, fmt.Sprintf("ip -4 address flush dev %s; ip address add %s/24 dev %[1]s",
		testnet.Interface, spareAddress))
}

var (
	printedMembers    = regexp.MustCompile(`members: \{.*\}`)
	configuredMembers = regexp.MustCompile(`members:\n(  .*\n)+`)
)

// awaitMove waits until A reports a member's move, and returns the edit that its remedy asks for.
func (t *Trial) awaitMove(node string) (edit func(string) string) {
	old := t.Net.Address(node)
	t.untilStatus(t.A, "A names both addresses", armWithin,
		failsNaming(healthcode.MemberUnreachable, node, spareAddress, old))

	remedy := strings.Join(cluster.Condition(t.status(t.A), healthcode.MemberUnreachable, node).Remedy, "\n")
	entry := printedMembers.FindString(remedy)
	if entry == "" || strings.Contains(remedy, "power") {
		t.Fatalf("the remedy is %q; want an entry for members, and nothing about power", remedy)
	}

	return func(text string) string {
		text = configuredMembers.ReplaceAllString(text, "") // as in the files that init and join write
		if strings.Contains(text, old+":") {
			return strings.ReplaceAll(text, old+":", spareAddress+":")
		}
		return text + entry + "\n"
	}
}

func witnessMoves(t *Trial) {
	t.Fault("kill-node", t.W, t.B)
	t.renumber(t.W)
	t.Heal("kill-node", t.W)
	edit := t.awaitMove(t.W)

	for _, node := range []string{t.W, t.A} {
		t.editConfig(node, edit)
		t.restart(node)
	}
	t.untilStatus(t.A, "A serves", armWithin, cluster.Passing(health.DatastoreUnavailable, ""))
	t.Writes(t.A)

	t.editConfig(t.B, edit)
	t.Heal("kill-node", t.B)
	t.armedWith(t.A)
}

func serverMoves(t *Trial) {
	t.Fault("kill-node", t.B)
	t.renumber(t.B)
	t.Heal("kill-node", t.B)
	edit := t.awaitMove(t.B)
	t.reports(t.B, failsNaming(healthcode.ListenAddressAbsent, t.B, t.Net.Address(t.B), spareAddress))

	// A has continued without B, so the witness has the longer log, and must be able to call B.
	t.solo(t.A)
	t.Fault("kill-node", t.A)
	for _, node := range []string{t.W, t.B} {
		t.editConfig(node, edit)
		t.restart(node)
	}
	t.untilStatus(t.B, "B and the witness have a leader", armWithin, func(s *proto.StatusResponse) string {
		if s.GetLeader() == "" {
			return "there is no leader"
		}
		return ""
	})

	t.editConfig(t.A, edit)
	t.Heal("kill-node", t.A)
	t.armedWith(t.A)
	t.Fault("kill-node", t.A)
	t.Serves(t.B)
}
