package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/status/alarm"
	"kineshim/status/checks"
	"kineshim/status/healthtest"
	"kineshim/status/monitor"
	"kineshim/status/monitor/nodemetrics"
	"kineshim/status/overview"
	"kineshim/status/statuspage"
	"kineshim/status/words"
	"kineshim/testkit/testenv"
)

// Each code reaches each place where an operator may look. doctor's package has its part of this.
func TestConditions_EveryCodeOnEverySurface(t *testing.T) {
	testenv.Slow(t, "runs shimctl and a notifier for each check")
	for _, check := range healthcode.Checks {
		t.Run(string(check.Code), func(t *testing.T) {
			report, code, problem := healthtest.Report(check), string(check.Code), check.Impact != health.Notice
			st := Current()
			checks.Publish(st, report)
			node := []string{Serve(t, &FakeNode{OnStatus: Always(st)})}
			var page statuspage.Cluster
			page.Show(report, overview.Facts{})
			gauge := fmt.Sprintf(`code="%s"`, code)
			type surface struct {
				text string
				want []string
			}
			all := []string{code, healthtest.Detail, healthtest.Remedy}
			surfaces := map[string]surface{
				"shimctl status":      {shimctl.Invoke(t, node, "", "status", "--wide").Stdout, all},
				"its short form":      {shimctl.Invoke(t, node, "", "status").Stdout, []string{code, healthtest.Remedy}},
				"its JSON":            {shimctl.Invoke(t, node, "", "status", "-o", "json").Stdout, all},
				"the pages":           {fmt.Sprint(page.Overview), all},
				"a server's metrics":  {failingGauges(serverMetrics(report)), []string{gauge}},
				"a witness's metrics": {failingGauges(witnessMetrics(report)), []string{gauge}},
			}
			if exit := shimctl.Invoke(t, node, "", "status", "--check").Code; (exit != 0) != problem {
				t.Errorf("status --check exits with %d", exit)
			}
			if problem {
				surfaces["shimctl wait"] = surface{shimctl.Invoke(t, node, "", "wait", "--for", "healthy", "--timeout",
					"1ns").Stderr,
					[]string{"timeout", healthtest.Detail}}
				lenient := shimctl.Invoke(t, node, "", "wait", "--ignore-restart-needed", "--for", "healthy", "--timeout", "1ns")
				ignored := []health.Code{healthcode.RestartNeeded, healthcode.WindowMissed, healthcode.PartLeftOut}
				if (lenient.Code == 0) != slices.Contains(ignored, check.Code) {
					t.Errorf("wait --ignore-restart-needed exits with %d", lenient.Code)
				}
				surfaces["the headline, as for systemd"] = surface{words.Headline(report), []string{healthtest.Summary}}
			}
			if check.Alarm != "" {
				surfaces["the alarm"] = surface{sentAlarms(t, report), append(all, "Action is required", check.Alarm+" wrong")}
			}
			for name, s := range surfaces {
				if slices.ContainsFunc(s.want, func(want string) bool { return !strings.Contains(s.text, want) }) {
					t.Errorf("%s lacks one of %q:\n%s", name, s.want, s.text)
				}
			}
			if (page.State != overview.Good) != problem || (page.State == overview.Bad) != check.Impact.IsOutage() {
				t.Errorf("the page is %s", page.State)
			}
		})
	}
}

func TestConditions_WindowDefersOnlyWhatItCures(t *testing.T) {
	for _, c := range []struct {
		failing  health.Code
		window   health.Status
		deferred bool
	}{
		{healthcode.RestartNeeded, health.OK, true},
		{healthcode.RestartNeeded, health.Unknown, false},
		{healthcode.RestartNeeded, health.Failing, false},
		{healthcode.RenewalDue, health.OK, true},
		{healthcode.K3sCertificateExpired, health.OK, false},
		{healthcode.PackageMissing, health.OK, false},
	} {
		report := healthtest.Report(*healthcode.Lookup(c.failing))
		for i := range report {
			if report[i].Code == healthcode.WindowMissed {
				report[i].Status = c.window
				report[i] = report[i].With(healthcode.Defers,
					[]string{string(healthcode.RestartNeeded), string(healthcode.RenewalDue)})
			}
		}

		if sent := sentAlarms(t, report); strings.Contains(sent, string(c.failing)) == c.deferred {
			t.Errorf("%+v: sent %q", c, sent)
		}
	}
}

func serverMetrics(r health.Report) http.Handler {
	return nodemetrics.New(func() nodemetrics.Sample { return nodemetrics.Sample{Report: r} }).Handler()
}

func witnessMetrics(r health.Report) http.Handler {
	w := monitor.Witness{Voters: []monitor.WitnessVoter{{Report: r}}}
	return monitor.WitnessPages(func() monitor.Witness { return w })
}

func failingGauges(metrics http.Handler) (failing string) {
	w := httptest.NewRecorder()
	metrics.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for line := range strings.Lines(w.Body.String()) {
		if strings.Contains(line, "_condition{") && strings.HasSuffix(line, " 1\n") {
			failing += line
		}
	}
	return failing
}

// sentAlarms returns what a webhook gets within ten minutes.
func sentAlarms(t *testing.T, r health.Report) (texts string) {
	got := make(chan alarm.Message, 10)
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, q *http.Request) {
		var m alarm.Message
		if err := json.NewDecoder(q.Body).Decode(&m); err != nil {
			t.Error(err)
		}
		got <- m
	}))
	defer web.Close()
	file := filepath.Join(t.TempDir(), "alarms.json")
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		alarm.New(alarm.Config{
			Settings: config.Alarms{Webhooks: []config.AlarmWebhook{{URL: web.URL}}}, File: file,
			Self: record.Member{Name: "a", Role: record.Data}, Log: slog.New(slog.DiscardHandler),
			See: func() (alarm.View, bool) { return alarm.View{Report: r, Record: &record.Record{Epoch: 1}}, true },
			Ask: func() []alarm.Other { return nil },
		}).Run(ctx)
	})
	for len(got) > 0 {
		m := <-got
		texts += fmt.Sprintln(m.Kind, m.State, m.Text)
	}
	return texts
}

func TestWait_IgnoresOnlyThisServersMaintenance(t *testing.T) {
	for _, own := range []bool{true, false} {
		st := Current()
		server := st.GetNode()
		if !own {
			server = "other"
		}

		report := healthtest.Report(*healthcode.Lookup(healthcode.MaintenanceOn)).Where(func(c health.Condition) bool {
			return c.Code != healthcode.MaintenanceOn && c.Code != healthcode.NodeUnschedulable
		})
		checks.Publish(st, append(report, health.Fail(healthcode.MaintenanceOn, server, nil).Say("It is in maintenance."),
			health.Unsure(healthcode.NodeUnschedulable, server, nil).Say("It is in maintenance.")))

		node := []string{Serve(t, &FakeNode{OnStatus: Always(st)})}
		got := shimctl.Invoke(t, node, "", "wait", "--for", "healthy", "--ignore-maintenance", "--timeout", "1ns")
		if (got.Code == 0) != own {
			t.Errorf("with %s in maintenance, wait exits with %d: %s", server, got.Code, got.Stderr)
		}
	}
}
