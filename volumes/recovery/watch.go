package recovery

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/volumes"
	"kineshim/volumes/restic"
	"kineshim/volumes/restore"
)

const (
	// reportedFor is how long VolumeRecovered lasts. The lost server then reports its files itself.
	reportedFor = 24 * time.Hour
)

// Watch implements backups.Recovery. It doesn't access the destination. If only the claims' defaults can't be
// read, it returns that error, but a recovery that depends on none is still due.
func (r *Recoverer) Watch(ctx context.Context, all []volumes.Volume,
	known volumes.Catalog) (_ []health.Condition, due, expected bool, _ error) {
	here := r.Restorer.Host.Server
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isGathering() {
		return []health.Condition{r.withAttempts(r.forecast), r.recovered}, false, true, nil
	}

	f, candidates, err := r.assess(ctx, all)
	r.recovered = recovered(here, r.settled(all), known, f)

	var prospects []prospect
	var daemon daemonView
	if len(candidates) > 0 || err != nil {
		daemon = r.askDaemon(ctx, f)
	}
	if err == nil {
		prospects, err = r.foresee(ctx, f, candidates, daemon)
	}

	lapsed := r.lapsed(f, prospects, daemon.report, cmp.Or(err, f.unread))
	if err != nil {
		r.forecast = health.Fail(healthcode.VolumeRecoveryUnready, "", r.describeForecast(f, nil, err))
		return []health.Condition{r.forecast, r.recovered, lapsed}, false, false, err
	}

	if f.verdict.GetSilentMs() == 0 && !slices.ContainsFunc(candidates, func(c candidate) bool { return c.resumes }) {
		clear(r.failures)
	}

	for i, c := range candidates {
		due = due || r.isDue(f, c)

		awaited := f.verdict.GetSilentMs() > 0 && prospects[i].Obstacle == ""
		expected = expected || awaited || c.resumes
	}

	r.forecast = r.forecastOf(f, prospects)
	return []health.Condition{r.withAttempts(r.forecast), r.recovered, lapsed}, due, expected, f.unread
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
		candidates[i].Obstacle = cmp.Or(c.Obstacle, firstLine(missing), reason(plan.Refusals[c.claims[0].Ref()]))
	}
	return candidates, nil
}

// reason leaves out the list of claims that a restore's error begins with, because the forecast
// names the application itself.
func reason(err error) string {
	if about, ok := errors.AsType[*restore.ApplicationError](err); ok {
		err = about.Err
	}
	return firstLine(err)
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
	p := observed.RecoveredVolumes{Here: here, Other: f.verdict.GetServer()}

	var claims []volumes.Volume
	latestFirst := func(a, b volumes.Volume) int { return known[b.UID].Origin.At.Compare(known[a.UID].Origin.At) }
	for _, v := range slices.SortedStableFunc(slices.Values(all), latestFirst) {
		e := known[v.UID]
		o := e.Origin
		if o.LastAlive.IsZero() || e.Source.Server != here || time.Since(o.At).Abs() > reportedFor {
			continue
		}
		claims = append(claims, v)
		p.Claims = append(p.Claims, observed.RecoveredClaim{
			Ref: v.Ref(), From: o.From, Path: e.Source.Path, BackupAt: o.BackupTime, LastAlive: o.LastAlive,
		})
	}
	if len(claims) == 0 {
		return health.Pass(healthcode.VolumeRecovered, "")
	}

	p.LeftBehind = refsOf(f.leftBehind(claims))
	return health.Fail(healthcode.VolumeRecovered, "", p)
}
