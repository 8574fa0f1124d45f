// Package upgradecmd has the commands about the versions of kineshim and PostgreSQL: version,
// upgrade-check, upgrade-finish and postgres.
package upgradecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/version"
	"kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/statustext"
	"kineshim/status/words"
)

// upgrade is the state of an upgrade, and the JSON output of upgrade-check.
type upgrade struct {
	// Version is the one that all members should run.
	Version string          `json:"version"`
	Members []upgradeMember `json:"members"`
	// Level is the cluster record's.
	Level uint32 `json:"level"`
	// Next is the next step, and Member the member that it is for. Do describes the step for
	// operators.
	Next   upgradeStep `json:"next"`
	Member string      `json:"member"`
	Do     string      `json:"do"`
	// Safe means that the next step is possible now, or the restart of one member. Why has the
	// reasons if not.
	Safe bool     `json:"safe"`
	Why  []string `json:"why"`
}

type upgradeMember struct {
	Name string `json:"name"`
	// Role is primary, standby or witness.
	Role string `json:"role"`
	// Version is "" if it isn't known.
	Version string `json:"version"`
	// Level is the newest record level that the member supports; 0: not known.
	Level uint32 `json:"level"`
	Done  bool   `json:"done"`
}

type upgradeStep string

const (
	upgradeAMember upgradeStep = "upgrade"
	switchOver     upgradeStep = "promote"
	finishUpgrade  upgradeStep = "finish"
	nothingLeft    upgradeStep = "none"
)

// NewUpgradeCheck returns the command upgrade-check.
func NewUpgradeCheck(a *command.App) *cobra.Command {
	format := command.Table
	to := version.Version
	cmd := &cobra.Command{
		Use:   "upgrade-check",
		Short: "show the next step of an upgrade, and whether it is safe now",
		Long: `upgrade-check shows each member's version, which member to upgrade next, and whether it is safe to
restart a member now. Restart one at a time, and only while the other two are healthy. The order is
the witness, the standby, a switchover, the former primary, and finally shimctl upgrade-finish. The
command changes nothing. After the witness, shimctl maintenance restart does both servers for you.

The target is the version of this shimctl unless you pass --to, so install the new package first.
Installing it restarts nothing.

Exit codes: 0 if the next step, or restarting a member, is safe now; 5 if it isn't.`,
		Example: `  shimctl upgrade-check
  shimctl upgrade-check -o json | jq -r .do`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			n, err := a.Open(ctx)
			if err != nil {
				return err
			}
			defer n.Close()
			u := checkUpgrade(n.Status, to)
			text := renderUpgrade(u)
			if format == command.JSON {
				b, err := json.MarshalIndent(u, "", "  ")
				if err != nil {
					return fmt.Errorf("encode: %w", err)
				}
				text = string(b) + "\n"
			}
			if _, err := io.WriteString(a.Stdout, text); err != nil {
				return fmt.Errorf("write: %w", err)
			}
			if !u.Safe {
				return &exitcode.Error{Code: exitcode.Unsafe}
			}
			return nil
		}),
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	cmd.Flags().StringVar(&to, "to", to, "the `version` that all members should run (default: that of this shimctl)")
	cmd.Flags().Lookup("to").DefValue = "" // the manual is generated from the help, and must not name a build
	return cmd
}

// checkUpgrade determines the state of an upgrade to the version.
func checkUpgrade(st *proto.StatusResponse, to string) upgrade {
	u := upgrade{Version: to, Level: st.GetLevel(), Why: []string{}}
	for _, n := range st.GetNodes() {
		m := upgradeMember{Name: n.GetName(), Role: "standby", Version: versionOf(st, n), Level: n.GetLevel()}
		switch {
		case n.GetRole() == proto.WitnessRole:
			m.Role = proto.WitnessRole
		case n.GetName() == st.GetPrimary():
			m.Role = proto.PrimaryRole
		}
		m.Done = m.Version == to
		u.Members = append(u.Members, m)
	}

	if refused, ok := checks.RefusedServer(st); ok { // nothing improves before its upgrade
		u.Next, u.Member, u.Do = upgradeAMember, refused.Server, words.UpgradeRefused(refused)
	} else {
		u.next(st)
		u.Why = append(u.Why, restartBlockers(st, u)...)
	}
	u.Safe = len(u.Why) == 0
	return u
}

// next determines the next step. The primary comes last, so that the other members can always
// continue if one fails.
func (u *upgrade) next(st *proto.StatusResponse) {
	u.Next, u.Do = nothingLeft, "nothing: all members run "+u.Version+", and the upgrade is finished"
	for _, role := range []string{proto.WitnessRole, "standby", proto.PrimaryRole} {
		for _, m := range u.Members {
			if m.Role != role || m.Done {
				continue
			}
			if role == proto.PrimaryRole {
				u.Next, u.Member = switchOver, st.OtherData(m.Name)
				u.Do = fmt.Sprintf("shimctl promote %s: %s then becomes the standby, and is upgraded last", u.Member, m.Name)
			} else {
				u.Next, u.Member, u.Do = upgradeAMember, m.Name, installOn(m, u.Version)
			}
			return
		}
	}
	if commonLevel(st) > st.GetLevel() {
		u.Next, u.Do = finishUpgrade, "shimctl upgrade-finish, once you are sure that you won't roll back to the old version"
	}
}

// onlyBothServersLeft reports whether the witness runs this shimctl's version, and neither server does. Another
// target may be a release without rolling restarts.
func (u *upgrade) onlyBothServersLeft() bool {
	return u.Version == version.Version && !slices.ContainsFunc(u.Members, func(m upgradeMember) bool {
		return m.Done != (m.Role == proto.WitnessRole)
	})
}

func installOn(m upgradeMember, to string) string {
	program := "kineshim"
	if m.Role == proto.WitnessRole {
		program = "raftwitness"
	}
	return fmt.Sprintf("on %s: install %s %s, then systemctl restart %s", m.Name, program, to, program)
}

// restartBlockers returns why the next step, or any other restart of a member, must wait.
func restartBlockers(st *proto.StatusResponse, u upgrade) []string {
	if err := u.checkDistance(st); err != nil {
		return []string{err.Error()}
	}

	var why []string
	for _, n := range st.GetNodes() {
		if n.GetName() == u.Member && n.IsOutdated(st) && st.GetServing() {
			return nil // it isn't participating anyway
		}
		if !n.GetReachable() {
			why = append(why, fmt.Sprintf("%s is not reachable: %s", n.GetName(), render.OrDash(n.GetHealth())))
		}
		if p := n.GetState().GetProgress(); p.GetWhat() != "" {
			why = append(why, n.GetName()+" is busy: "+statustext.Progress(p))
		}
	}
	if st.GetBusy() != "" {
		why = append(why, "in progress: "+st.GetBusy())
	}
	return append(why, checks.Report(st).Why()...)
}

// checkDistance fails if the upgrade or rollback would make one server refuse the other.
func (u *upgrade) checkDistance(st *proto.StatusResponse) error {
	for _, m := range u.Members {
		if m.Role == proto.WitnessRole || m.Version == "" {
			continue
		}

		switch {
		case u.Version == version.Version && version.IsTooOld(m.Version):
			return checks.RequireRecentVersions(st)
		case m.Version == version.Version && version.IsTooOld(u.Version):
			return fmt.Errorf("%s would refuse a server that runs %s: roll back to %s first",
				m.Name, u.Version, version.Oldest)
		}
	}
	return nil
}

// versionOf returns the member's version; "" if it isn't known.
func versionOf(st *proto.StatusResponse, n *proto.NodeStatus) string {
	for _, v := range []string{n.GetVersion(), n.GetState().GetVersion()} {
		if v != "" {
			return v
		}
	}
	if n.GetSelf() {
		return st.GetVersion()
	}
	return ""
}

// commonLevel returns the newest record level that all members support; 0 if one hasn't reported
// it.
func commonLevel(st *proto.StatusResponse) uint32 {
	if len(st.GetNodes()) == 0 {
		return 0
	}
	return slices.MinFunc(st.GetNodes(),
		func(x, y *proto.NodeStatus) int { return cmp.Compare(x.GetLevel(), y.GetLevel()) }).GetLevel()
}

func renderUpgrade(u upgrade) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "MEMBER\tROLE\tRUNS\t")
	for _, m := range u.Members {
		done := "to be upgraded to " + u.Version
		switch {
		case m.Done:
			done = "done"
		case m.Version == "":
			done = "unknown"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", m.Name, m.Role, render.OrDash(m.Version), done)
	}
	_ = w.Flush() // to a strings.Builder
	fmt.Fprintf(&b, "\nnext: %s\n", strings.ReplaceAll(u.Do, "\n", "\n      "))
	if u.Safe && u.onlyBothServersLeft() {
		fmt.Fprintln(&b, "      or install it on both servers, and restart them in turn: sudo shimctl maintenance restart")
	}
	if u.Safe {
		fmt.Fprintln(&b, "safe: yes, one member can be restarted now. Check again before the next one")
	} else {
		fmt.Fprintf(&b, "safe: NOT NOW: %s\n", strings.Join(u.Why, "\n      "))
	}
	return b.String()
}
