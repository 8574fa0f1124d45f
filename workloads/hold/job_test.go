package hold

import (
	"errors"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/observed"
)

func TestCondition_PassesOnlyIfAllPodsAreHeld(t *testing.T) {
	denied := errors.New("denied")
	for want, got := range map[health.Status]health.Condition{
		health.OK:      condition("node1", nil, nil),
		health.Failing: condition("node1", []Refusal{{Pod: "shop/web", Err: denied}}, nil),
		health.Unknown: condition("node1", nil, denied),
	} {
		if _, namesPods := got.Params.(observed.UnheldPods); got.Status != want || namesPods != got.Fails() {
			t.Errorf("condition() = %+v; want the status %v, and pods only for a failure", got, want)
		}
	}
}
