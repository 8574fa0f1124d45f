package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/backup/catalog"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/volumes"
	"kineshim/volumes/restic"
	"kineshim/volumes/restore"
)

const (
	// reportedFor is how long VolumeRecovered lasts. The lost server then reports its files itself.
	reportedFor = 24 * time.Hour
	// doubtGrace keeps one late answer of the witness from being reported as an obstacle.
	doubtGrace = time.Minute
	// daemonLag is how long a restored application stays in the forecast. The daemon may still count
	// it as pinned, and would advise a restore by hand.
	daemonLag = time.Minute

	remedy = "Fix the cause, or remove the annotation " + volumes.RecoverAnnotation + ": see docs/set-up/recovery.md"
)

// Watch implements backups.Recovery. It doesn't access the destination.
func (r *Recoverer) Watch(ctx context.Context, all []volumes.Volume,
	known volumes.Catalog) (_ []health.Condition, due, expected bool, _ error) {
	here := r.Restorer.Host.Server
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isGathering() {
		return []health.Condition{r.forecast, r.recovered}, false, true, nil
	}

	r.forecast = health.Fail(healthcode.VolumeRecoveryUnready, "", nil).Say(
		"%s may not be able to recover an application automatically.", here).Do(remedy)

	f, candidates, err := r.assess(ctx, all)
	r.recovered = recovered(here, r.settled(all), known, f)

	var prospects []prospect
	var daemon daemonView
	if len(candidates) > 0 || err != nil {
		daemon = r.askDaemon(ctx, f)
	}
	if err == nil {
		prospects, err = r.foresee(ctx, f, candidates, daemon.hasSwitch)
	}

	lapsed := r.lapsed(f, prospects, daemon.report, err)
	if err != nil {
		r.forecast = r.forecast.Because(firstLine(err))
		return []health.Condition{r.forecast, r.recovered, lapsed}, false, false, err
	}

	if f.verdict.GetSilentMs() == 0 && !slices.ContainsFunc(candidates, func(c candidate) bool { return c.resumes }) {
		clear(r.failures)
	}

	for i, c := range candidates {
		r.addToForecast(f, prospects[i].candidate)
		due = due || r.isDue(f, c)

		awaited := f.verdict.GetSilentMs() > 0 && prospects[i].Obstacle == ""
		expected = expected || awaited || c.resumes
	}

	for _, name := range r.arriving() {
		r.forecast = r.forecast.Add(healthcode.Recoveries, healthcode.Recovery{Application: name})
	}

	if len(r.forecast.Details) == 0 {
		r.forecast = health.Condition{Code: r.forecast.Code, Status: health.OK, Fields: r.forecast.Fields}
	}
	return []health.Condition{r.forecast, r.recovered, lapsed}, due, expected, nil
}

// assess returns no candidates, and reads no more, unless a claim has opted in.
func (r *Recoverer) assess(ctx context.Context, all []volumes.Volume) (f facts, _ []candidate, err error) {
	journals, err := volumes.LoadJournals(ctx, r.Restorer.KV)
	concerned := func(v volumes.Volume) bool { return v.WantsRecovery() || !journals[v.UID].LastAlive.IsZero() }
	if !slices.ContainsFunc(all, concerned) {
		return f, nil, nil // an error is left to the next run, since it may concern no recovery
	}
	if err != nil {
		return f, nil, err
	}

	if f, err = r.observe(ctx); err != nil {
		return f, nil, err
	}

	candidates, err := r.judge(ctx, f)
	return f, candidates, err
}

// judge returns the candidates, including the obstacles that the restore's own plan would find.
func (r *Recoverer) judge(ctx context.Context, f facts) ([]candidate, error) {
	trial := r.Restorer
	trial.RequireOff = needsNoProof
	request := restore.Request{Operation: volumes.Restore, Recovery: &restore.Recovery{}}
	candidates := f.candidates()
	for _, c := range candidates {
		if c.Obstacle == "" && !r.isRunning(c) { // a running one has its plan, and its download is costly to measure
			request.Claims = append(request.Claims, c.refs()...)
			request.Recovery.Applications = append(request.Recovery.Applications, c.refs())
			trial.Backups = append(trial.Backups, f.lastBackups(c)...)
		}
	}
	if len(request.Claims) == 0 {
		return candidates, nil
	}

	trial.Incremental = restic.KeepsHoles(ctx)
	plan, err := trial.Plan(ctx, request)
	if err != nil {
		return nil, err
	}

	missing := restic.Installed(ctx)
	for i, c := range candidates {
		candidates[i].Obstacle = cmp.Or(c.Obstacle, firstLine(missing), c.reason(plan.Refusals[c.claims[0].Ref()]))
	}
	return candidates, nil
}

func (r *Recoverer) addToForecast(f facts, c candidate) {
	if c.resumes || r.isRunning(c) {
		c.Obstacle, c.late = "", ""
	}

	last := r.failures[c.String()]
	failed := last.err
	switch {
	case c.Obstacle != "":
	case f.silentFor(After+doubtGrace) && !f.verdict.GetLost():
		c.Obstacle = errUnconfirmed.Error()
	case errors.Is(failed, restore.ErrCalledOff), errors.Is(failed, restore.ErrSourceAlive):
	case failed != nil && !errors.Is(failed, errUnconfirmed):
		c.Obstacle = fmt.Sprintf("the last attempt has failed (retrying within %s): %s", last.wait(), c.reason(failed))
	}

	for _, name := range c.Workloads {
		// Each replica of a StatefulSet has its own claims. Readers take an application's first entry.
		all, at := r.forecast.Get(healthcode.Recoveries), 0
		if c.Obstacle == "" {
			at = len(all)
		}
		r.forecast = r.forecast.With(healthcode.Recoveries, slices.Insert(all, at, healthcode.Recovery{
			Application: name, Obstacle: c.Obstacle, Remark: strings.Join(c.remarks, "; "), AfterReboot: f.rebooted,
		}))

		if why := cmp.Or(c.Obstacle, c.late); why != "" {
			r.forecast = r.forecast.Because(name + ": " + why)
		}
	}
}

// reason leaves out the list of claims that a restore's error begins with, because the forecast
// names the application itself.
func (c candidate) reason(err error) string {
	return strings.TrimPrefix(firstLine(err), c.String()+": ")
}

// firstLine leaves out a restore's advice to its operator. It returns "" for nil.
func firstLine(err error) string {
	if err == nil {
		return ""
	}
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}

// recovered returns the result of VolumeRecovered. The latest recovery comes first, because reports and
// messages omit lines at the end. Without facts, it names no claims that were left behind.
func recovered(here string, all []volumes.Volume, known volumes.Catalog, f facts) health.Condition {
	c := health.Fail(healthcode.VolumeRecovered, "", nil).Say(
		"%s has recovered applications from their backups, without their latest changes.", here)

	var claims []volumes.Volume
	latestFirst := func(a, b volumes.Volume) int { return known[b.UID].Origin.At.Compare(known[a.UID].Origin.At) }
	for _, v := range slices.SortedStableFunc(slices.Values(all), latestFirst) {
		e := known[v.UID]
		o := e.Origin
		if o.LastAlive.IsZero() || e.Source.Server != here || time.Since(o.At).Abs() > reportedFor {
			continue
		}
		claims = append(claims, v)

		period := "any files from shortly before " + catalog.Format(o.LastAlive)
		if !o.BackupTime.IsZero() {
			period = fmt.Sprintf("the changes from %s to %s", catalog.Format(o.BackupTime), catalog.Format(o.LastAlive))
		}
		c = c.Because(fmt.Sprintf("%s lacks %s, which are on %s in %s", v.Ref(), period, o.From, e.Source.Path)).
			Do(fmt.Sprintf("check the applications. If %s was only cut off, it has later changes too", o.From),
				fmt.Sprintf("when %s returns, it renames those directories to NAME.replaced-TIME, and keeps them. "+
					"To list them there: sudo shimctl volumes", o.From))
	}

	// This is a step, because each new detail would be another message.
	if left := f.leftBehind(claims); len(left) > 0 {
		c.Remedy = slices.Insert(c.Remedy, 0, fmt.Sprintf("check that the recovered files fit these claims of the same "+
			"applications, which haven't opted in, and stay on %s with their latest files: %s",
			f.verdict.GetServer(), strings.Join(refsOf(left), ", ")))
	}
	return c.PassIfEmpty()
}
