package volumes

import (
	"slices"
	"time"

	"kineshim/internal/config"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// Retention decides which backups expire. It never reads a clock: only periods with a backup count.
type Retention struct {
	Keep config.Keep
	// Claims are all that exist, whether bound or not.
	Claims []Claim
	// AbsentNights counts the successive nights on which a claim didn't exist, by UID.
	AbsentNights map[string]int
}

// CountNight returns AbsentNights after another night.
func (r Retention) CountNight(known Catalog) map[string]int {
	nights := map[string]int{}
	for uid, e := range known {
		if !slices.Contains(r.Claims, e.Claim) {
			nights[uid] = r.AbsentNights[uid] + 1
		}
	}
	return nights
}

// Gone reports whether a claim has been deleted for longer than backups are kept.
func (r Retention) Gone(c Claim) bool {
	return !slices.Contains(r.Claims, c) && r.AbsentNights[c.UID] > max(r.Keep.Hours/24+1, r.Keep.Days, 7*r.Keep.Weeks)
}

// Expired returns the backups of one repository that are no longer needed.
func (r Retention) Expired(all []Backup) (expired []Backup) {
	byClaim := map[Claim][]Backup{}
	for _, b := range slices.Backward(slices.SortedFunc(slices.Values(all), Compare)) {
		byClaim[b.Claim] = append(byClaim[b.Claim], b)
	}
	for claim, newestFirst := range byClaim {
		switch {
		case !r.Gone(claim):
			expired = append(expired, r.thin(newestFirst)...)
		case slices.ContainsFunc(r.Claims, func(c Claim) bool { return c.Ref() == claim.Ref() }):
			expired = append(expired, newestFirst[1:]...) // it may have been recreated by mistake
		default:
			expired = append(expired, newestFirst...)
		}
	}
	return expired
}

// thin keeps all backups of the last hours, the newest of each of the last days and weeks, and within
// those, the last one before each restore or release.
func (r Retention) thin(newestFirst []Backup) (expired []Backup) {
	hours, days, weeks := periods{}, periods{}, periods{}
	for i, b := range newestFirst {
		hours.add(b.Time, time.Hour)
		endsDay := days.add(b.Time, day)
		endsWeek := weeks.add(b.Time, week)
		replaced := i > 0 && newestFirst[i-1].Generation != b.Generation
		switch {
		case len(hours) <= r.Keep.Hours+1: // the newest hour is incomplete
		case len(days) <= r.Keep.Days && (endsDay || replaced):
		case len(weeks) <= r.Keep.Weeks && (endsWeek || replaced):
		default:
			expired = append(expired, b)
		}
	}
	return expired
}

// periods is a set of their starts.
type periods map[int64]bool

func (p periods) add(t time.Time, length time.Duration) (isNew bool) {
	before := len(p)
	p[t.Truncate(length).Unix()] = true
	return len(p) > before
}
