package proto

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	protobuf "google.golang.org/protobuf/proto"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// Every reader must see the same report: another member, shimctl and the status page.
func TestCondition_EveryFieldCrossesEverySocket(t *testing.T) {
	for name, want := range conditionsWithOneField(t) {
		want.Observer = cmp.Or(want.Observer, "a")
		sent := health.Report{want}

		fromMember, err := health.Decode(sent.Encode(want.Observer))
		if err != nil {
			t.Fatal(err)
		}
		if diff := gocmp.Diff(sent, fromMember); diff != "" {
			t.Errorf("%s between members (-want +got):\n%s", name, diff)
		}
		if diff := gocmp.Diff(sent, ReportOf(transmit(t, Conditions(sent)))); diff != "" {
			t.Errorf("%s on the control socket (-want +got):\n%s", name, diff)
		}
	}
}

// 0.7.0 neither sends nor reads the encoded condition.
func TestConditions_WithoutEncodedKeepWhatIsReleased(t *testing.T) {
	unreleased := []string{"Fallbacks", "Disabled", "Fields", "Effect"}
	for name, want := range conditionsWithOneField(t) {
		messages := Conditions(health.Report{want})
		messages[0].Encoded = nil

		diff := gocmp.Diff(health.Report{want}, ReportOf(transmit(t, messages)))
		if diff != "" && !slices.Contains(unreleased, name) {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// conditionsWithOneField sets one field at a time, so that two swapped booleans are noticed too.
func conditionsWithOneField(t *testing.T) map[string]health.Condition {
	var empty health.Condition
	recovery := healthcode.Recovery{Application: "a/b", Obstacle: "full", AfterReboot: true, Remark: "partly"}
	all := map[string]health.Condition{
		"Fields":     empty.With(health.Field[map[string][]int]("ofALaterRelease"), map[string][]int{"x": {1 << 30}}),
		"defers":     empty.Add(healthcode.Defers, "restart_needed"),
		"recoveries": empty.Add(healthcode.Recoveries, recovery),
	}

	for i, field := range reflect.VisibleFields(reflect.TypeOf(empty)) {
		staysInProcess := field.Name == "Params" || field.Name == "Escalation"
		if !staysInProcess && field.Name != "Fields" {
			var c health.Condition
			fill(t, reflect.ValueOf(&c).Elem().Field(i), new(int))
			all[field.Name] = c
		}
	}
	return all
}

func transmit(t *testing.T, all []*Condition) []*Condition {
	encoded, err := protobuf.Marshal(&StatusResponse{Conditions: all})
	if err != nil {
		t.Fatal(err)
	}
	var received StatusResponse
	if err := protobuf.Unmarshal(encoded, &received); err != nil {
		t.Fatal(err)
	}
	return received.Conditions
}

// fill sets v and everything in it to distinct values that aren't zero.
func fill(t *testing.T, v reflect.Value, counter *int) {
	*counter++
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.UnixMilli(int64(*counter))))
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(int64(time.Second))
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint("text ", *counter))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(t, v.Index(0), counter)
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(t, field, counter)
		}
	default:
		t.Fatalf("fill doesn't know the type %s", v.Type())
	}
}
