package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"kineshim/enroll/sites"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/config"
	"kineshim/internal/process/unitstatus"
	"kineshim/status/overview"
	"kineshim/status/overview/terminal"
	"kineshim/status/statuspage"
)

const (
	statusTimeout = 5 * time.Second
	// maxView limits the witness's response, which has about 30 KB per cluster.
	maxView = 64 << 20
)

// The exit codes of status are those of shimctl status, for the cluster in the worst state.
const (
	exitNotArmed   = 3
	exitNotServing = 4
)

// statusOptions are the flags of status.
type statusOptions struct {
	// site, unless it is "", selects one cluster.
	site string
	// With check, the exit code is 0 only if all clusters are healthy.
	check, wide bool
}

// status prints the state of each of the running witness's clusters, and returns the exit code.
func status(ctx context.Context, cfg config.Witness, o statusOptions, stdout io.Writer) (int, error) {
	v, err := askWitness(ctx, cfg)
	if err != nil {
		return 1, fmt.Errorf("query the witness on this machine: %w", err)
	}
	if o.check && len(v.Clusters) == 0 {
		return 1, errors.New("this witness is in no cluster: see raftwitness join --help")
	}
	if o.site != "" {
		if v, err = selectCluster(v, o.site); err != nil {
			return 1, err
		}
	}

	code := 0
	for _, c := range v.Clusters {
		code = max(code, exitCodeFor(c, o.check))
	}

	if len(v.Sites) > 0 {
		return code, printSites(v.Sites, stdout)
	}
	return code, printClusters(v.Clusters, o.wide, stdout)
}

func selectCluster(v statuspage.View, site string) (statuspage.View, error) {
	var all []sites.Site
	for _, c := range v.Clusters {
		all = append(all, sites.Site{Cluster: c.ID, Name: c.Site})
	}
	found, err := sites.Find(all, site)
	if err != nil {
		return v, err
	}

	v.Sites = nil
	v.Clusters = []statuspage.Cluster{v.Clusters[slices.Index(all, found)]}
	return v, nil
}

func printSites(all []statuspage.Site, stdout io.Writer) error {
	table := tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SITE\tCLUSTER\tSTATE")
	for _, s := range all {
		state := strings.TrimSpace(s.Headline + " " + s.Cause)
		fmt.Fprintf(table, "%s\t%s\t%s\n", termsafe.Line(cmp.Or(s.Name, "-")), termsafe.Line(s.ID), termsafe.Line(state))
	}

	fmt.Fprintln(table, "\nFor the details and what to do: raftwitness status --site NAME, or with the cluster ID")
	return table.Flush()
}

func printClusters(all []statuspage.Cluster, wide bool, stdout io.Writer) error {
	t := terminal.Text{Wide: wide}
	t.Columns, _ = termsafe.Size(stdout)
	now := time.Now()

	for i, c := range all {
		if i > 0 {
			t.WriteString("\n")
		}
		t.Lines("site ", c.Site)
		t.Lines("cluster ", c.ID)
		t.Overview(overviewOf(c, now), now)
		if wide {
			t.Details(c.Overview.Details)
		}
	}

	_, err := io.WriteString(stdout, t.String())
	return err
}

// overviewOf restores the age, which a view leaves out.
func overviewOf(c statuspage.Cluster, now time.Time) overview.Overview {
	o := c.Overview
	if c.Since != 0 {
		o.Age = now.Sub(time.UnixMilli(c.Since))
	}
	return o
}

func exitCodeFor(c statuspage.Cluster, check bool) int {
	healthy := c.State == overview.Good && c.Conditions.Healthy()
	switch {
	case !c.Conditions.Serving():
		return exitNotServing
	case !c.Conditions.Armed(), check && !healthy:
		return exitNotArmed
	}
	return 0
}

// explainService replaces the error of status if systemd knows why the witness isn't running.
func (o *options) explainService(ctx context.Context, err error) error {
	unit := unitstatus.Service{Name: "raftwitness", Config: config.DefaultWitnessFile, Setup: "raftwitness join"}
	if o.Config != unit.Config {
		return err
	}
	if why := unit.Explain(ctx); why.Text != "" {
		return errors.New(why.Text)
	}
	return err
}

// askWitness gets the view of the status page, on this machine.
func askWitness(ctx context.Context, cfg config.Witness) (v statuspage.View, err error) {
	host, port, err := net.SplitHostPort(cfg.HTTPListen)
	if err != nil {
		return v, errors.New("it has no HTTP port: set http_listen: 127.0.0.1:8008 in its configuration, and reload it")
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "localhost"
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet,
		"http://"+net.JoinHostPort(host, port)+"/status/view.json", nil)
	if err != nil {
		return v, err
	}
	r.Host = "localhost" // http_listen may have a host name, which the page would refuse
	password, err := statuspage.ReadPassword(cfg.Page.PasswordFile)
	if err != nil {
		return v, err
	}
	r.SetBasicAuth("raftwitness", password)
	client := http.Client{Transport: &http.Transport{Proxy: nil, DisableKeepAlives: true}}
	a, err := client.Do(r)
	if err != nil {
		return v, fmt.Errorf("%w: is it running? systemctl status raftwitness", err)
	}
	defer a.Body.Close()
	body, err := io.ReadAll(io.LimitReader(a.Body, maxView))
	if err != nil {
		return v, err
	}
	if a.StatusCode != http.StatusOK {
		return v, fmt.Errorf("%s: %s", a.Status, strings.TrimSpace(string(body)))
	}
	return v, json.Unmarshal(body, &v)
}
