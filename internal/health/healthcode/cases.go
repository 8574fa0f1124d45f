package healthcode

import "kineshim/internal/health"

// Cases returns the parts of a failing condition of which each deserves its own message. Most
// conditions have none. A case's text doesn't change while it lasts.
func Cases(c health.Condition) (all []string) {
	switch c.Code {
	case PartLeftOut:
		return c.Get(Crashed)
	case VolumeRecovered:
		return c.Details
	case VolumeRecoveryLapsed:
		for _, one := range c.Get(Recoveries) {
			all = append(all, one.Application)
		}
	}
	return all
}
