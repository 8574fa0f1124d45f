package alarm

import (
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"kineshim/testkit/surface"
)

func TestReleasesAreKept(t *testing.T) {
	// No field is empty, so none is omitted. Each text is its field's name, so the list also records
	// which field an environment variable holds.
	msg := Message{Kind: "kind", State: "state", Headline: "headline", Act: true, Why: []string{"why"},
		Do: []string{"do"}, Since: anyTime, Until: anyTime, LeftOut: 1, Node: "node", Cluster: "cluster", Text: "text"}
	surface.Manual.Check(t, "alarm", kindsAndStates(), webhookInput(t, msg), commandInput(t, msg))
}

func kindsAndStates() (items []string) {
	for _, k := range Kinds() {
		items = append(items, "kind "+string(k.sentAs()))
	}
	return append(items,
		"state of a problem: "+compose(Disk, condition{Open: true}, nil).State,
		"state of a resolved problem: "+compose(Disk, condition{}, nil).State,
		"state of a past event: "+compose(FailedOver, condition{}, nil).State)
}

// webhookInput lists what a plain webhook receives.
func webhookInput(t *testing.T, msg Message) []string {
	server, got := listen(t, http.StatusOK)
	if err := (webhook{URL: server.URL}).send(t.Context(), msg); err != nil {
		t.Fatal(err)
	}
	body, err := json.Marshal(got.body)
	if err != nil {
		t.Fatal(err)
	}
	return append(surface.Document(t, "webhook body", string(body)), "webhook method: "+got.method)
}

// commandInput lists what a command receives.
func commandInput(t *testing.T, msg Message) []string {
	c, dir := script(t, `cat >"$1/in"; env >"$1/env"`)
	items := surface.Inherited(t, func() string {
		if err := c.send(t.Context(), msg); err != nil {
			t.Fatal(err)
		}
		return read(t, dir+"/env")
	})

	items = append(items, surface.Document(t, "command input", read(t, dir+"/in"))...)
	for variable := range strings.SplitSeq(read(t, dir+"/env"), "\n") {
		if strings.HasPrefix(variable, "KINESHIM_") && !slices.Contains(os.Environ(), variable) {
			items = append(items, "command environment "+strings.Replace(variable, "=", ": ", 1))
		}
	}
	return items
}
