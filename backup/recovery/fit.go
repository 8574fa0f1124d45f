package recovery

import (
	"cmp"
	"fmt"
	"net"
	"slices"

	"kineshim/backup/destination"
	"kineshim/internal/config"
)

// defaultApplicationPort is PostgreSQL's.
const defaultApplicationPort = 5432

// Target describes the first new server.
type Target struct {
	DataDir       string
	PostgresMajor int
	HasVIP        bool
}

// Fit adapts the settings to the new machines, and adds to Warnings. It returns an error if they
// can't restore the backup.
func (src *Source) Fit(t Target) error {
	if c := src.data.Config; c != nil && len(src.dumps) > 0 && t.PostgresMajor < c.Postgres {
		return fmt.Errorf("the databases were dumped by PostgreSQL %d, and this machine has %d: "+
			"install %[1]d or later on both servers", c.Postgres, t.PostgresMajor)
	}
	if len(src.Old.VIPs) > 0 && !t.HasVIP && !src.rehearsal {
		src.warn("the old cluster had a virtual address, and this one has none: see docs/set-up/address.md")
	}
	if destination.OnOwnDisk(src.from, t.DataDir) && !src.rehearsal {
		src.warn("backups will continue to %s, which is on this server's own disk. "+
			"When the cluster runs, choose another place with shimctl backup setup", src.from)
	}
	src.fitApplications(t.HasVIP)
	return src.CheckSpace(t.DataDir)
}

// fitApplications removes addresses that only the old machines had. Without valid settings, no
// database could be restored.
func (src *Source) fitApplications(hasVIP bool) {
	x, ok := src.settings[applicationsSection]
	old := src.Old.Applications
	a := old
	a.Listen = slices.DeleteFunc(slices.Clone(a.Listen), func(address string) bool {
		host, _, _ := net.SplitHostPort(address) // the old cluster has validated it
		ip := net.ParseIP(host)
		return host != "" && host != "localhost" && !ip.IsUnspecified() && !ip.IsLoopback()
	})
	if !hasVIP {
		a.Port = 0
	}
	if !ok || a.Port == old.Port && len(a.Listen) == len(old.Listen) {
		return
	}
	if a.Port == 0 && len(a.Listen) == 0 {
		a.Listen = []string{fmt.Sprintf("127.0.0.1:%d", cmp.Or(old.Port, defaultApplicationPort))}
	}
	x.Sections = config.SectionsOf(config.Node{Applications: a})
	src.settings[applicationsSection] = x
	src.warn("the databases won't listen on the old servers' addresses: set applications.listen or applications.port " +
		"with shimctl config edit")
}
