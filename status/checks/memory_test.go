package checks

import (
	"slices"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/kineshim/native/quota"
)

func TestMemoryChecks_FailOnlyForTheirCause(t *testing.T) {
	for _, c := range []struct {
		usage quota.Usage
		want  []string
	}{
		{quota.Usage{}, nil},
		{quota.Usage{NearLimit: true}, []string{"keys_near_limit"}},
		{quota.Usage{NearLimit: true, Refusing: true}, []string{"keys_refused", "keys_near_limit"}},
		{quota.Usage{Uncompacted: 3 * time.Hour}, []string{"compaction_missing"}},
	} {
		if got := Memory(c.usage).Where(health.Condition.Fails).Keys(); !slices.Equal(got, c.want) {
			t.Errorf("%+v: %q fail; want %q", c.usage, got, c.want)
		}
	}
}
