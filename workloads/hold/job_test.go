package hold

import (
	"errors"
	"testing"

	"kineshim/internal/health"
)

func TestCondition_PassesOnlyIfAllPodsAreHeld(t *testing.T) {
	denied := errors.New("denied")
	for want, got := range map[health.Status]health.Condition{
		health.OK:      condition("node1", nil, nil),
		health.Failing: condition("node1", []Refusal{{Pod: "shop/web", Err: denied}}, nil),
		health.Unknown: condition("node1", nil, denied),
	} {
		if hasRemedy := len(got.Remedy) > 0; got.Status != want || hasRemedy != got.Fails() {
			t.Errorf("condition() = %+v; want the status %v, and a remedy only for a failure", got, want)
		}
	}
}
