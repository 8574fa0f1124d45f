package monitor

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Health is a data node's state, and the body of its health checks.
type Health struct {
	Node    string `json:"node"`
	Version string `json:"version"`
	// Role is PostgreSQL's: primary, standby, starting, promoting, stopping, stopped, cloning,
	// rewinding, absent or broken.
	Role string `json:"role"`
	// Epoch, Primary and Mode come from the cluster record.
	Epoch   uint64 `json:"epoch"`
	Primary string `json:"primary"`
	Mode    string `json:"mode"`
	// Armed means that the other node would take over if the primary failed now. NotArmed has the
	// reasons if not.
	Armed    bool     `json:"armed"`
	NotArmed []string `json:"not_armed,omitempty"`
	// GateOpen means that this node serves as the primary at this moment. Gate has the reason if
	// not.
	GateOpen bool   `json:"gate_open"`
	Gate     string `json:"gate,omitempty"`
	// Forwards means that this node forwards requests to the primary.
	Forwards bool `json:"forwards"`
	// Streaming means that this standby receives the primary's WAL.
	Streaming bool `json:"streaming"`
	// LagBytes is the WAL that this standby lacks; nil: not known, or not a standby.
	LagBytes *uint64 `json:"lag_bytes,omitempty"`
	// Stalled is why the primary's writes don't complete; "" if they do.
	Stalled string `json:"stalled,omitempty"`
	// Decided is the time since the agent's last decision. It decides twenty times a second.
	Decided time.Duration `json:"-"`

	// Why is the reason for status 503; "" with status 200.
	Why string `json:"why,omitempty"`
}

// MaxDecisionAge is how old the last decision may be before a node counts as hung. It is far longer
// than the busiest machine takes, and shorter than the timeouts of supervisors that restart a hung
// process.
const MaxDecisionAge = 10 * time.Second

// alive returns why the node isn't alive; "" if it is.
func (h *Health) alive() string {
	if h.Decided > MaxDecisionAge {
		return fmt.Sprintf("the agent's loop has been stalled for %v", h.Decided.Round(time.Second))
	}
	return ""
}

// primary returns why the node doesn't serve as the primary.
func (h *Health) primary() string {
	switch {
	case h.GateOpen:
		return ""
	case h.Gate != "":
		return "the gate is closed: " + h.Gate
	}
	return "the gate is closed"
}

// ready returns why the etcd endpoint can't answer.
func (h *Health) ready() string {
	if h.GateOpen || h.Forwards {
		return h.Stalled
	}
	return "no primary is reachable from this node; " + h.primary()
}

// standby returns why the node isn't a healthy standby with at most maxLag bytes of lag; a negative
// maxLag allows any.
func (h *Health) standby(maxLag int64) string {
	switch {
	case h.Role != "standby":
		return "PostgreSQL is not a standby here, but " + h.Role
	case h.Primary == h.Node:
		return "the cluster record names this node as the primary"
	case !h.Streaming:
		return "the standby does not stream from the primary"
	case maxLag >= 0 && h.LagBytes == nil:
		return "the standby's lag is not known"
	case maxLag >= 0 && *h.LagBytes > uint64(maxLag):
		return fmt.Sprintf("the standby lacks %d bytes of WAL, more than %d", *h.LagBytes, maxLag)
	}
	return ""
}

// NodePages returns the HTTP handler of a data node. It calls ask for each request; ask must not
// block. Pages with the same name as Patroni's have the same meaning.
func NodePages(ask func() Health, metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	page := func(why func(*Health, *http.Request) string, paths ...string) {
		for _, p := range paths {
			mux.HandleFunc(p, func(w http.ResponseWriter, r *http.Request) {
				h := ask()
				if h.Why = h.alive(); h.Why == "" {
					h.Why = why(&h, r)
				}
				respond(w, r, h.Why == "", h)
			})
		}
	}
	page(func(*Health, *http.Request) string { return "" }, "/healthz", "/liveness")
	page(func(h *Health, _ *http.Request) string { return h.ready() }, "/readyz", "/readiness")
	page(func(h *Health, _ *http.Request) string { return h.primary() }, "/{$}",
		"/primary", "/master", "/leader", "/read-write")
	page(func(h *Health, r *http.Request) string {
		maxLag, err := parseLag(r.URL.Query().Get("lag"))
		if err != nil {
			return err.Error()
		}
		return h.standby(maxLag)
	}, "/standby", "/replica")
	mux.Handle("/metrics", readOnly(metrics))
	return mux
}

// respond sends 200 or 503, with the state as JSON. Like Patroni's, the answer to OPTIONS has no
// body; HAProxy uses that method.
func respond(w http.ResponseWriter, r *http.Request, yes bool, body any) {
	if !checkReadOnly(w, r) {
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	code := http.StatusOK
	if !yes {
		code = http.StatusServiceUnavailable
	}
	w.WriteHeader(code)
	if r.Method != http.MethodGet {
		return
	}
	b, err := json.Marshal(body)
	if err != nil {
		return // these types can always be encoded
	}
	_, _ = w.Write(append(b, '\n')) // the client may have disconnected
}

// checkReadOnly refuses methods that aren't read-only.
func checkReadOnly(w http.ResponseWriter, r *http.Request) bool {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return true
	}
	w.Header().Set("Allow", "GET, HEAD, OPTIONS")
	http.Error(w, "read only", http.StatusMethodNotAllowed)
	return false
}

func readOnly(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if checkReadOnly(w, r) {
			h.ServeHTTP(w, r)
		}
	})
}

// lagUnits are those of PostgreSQL's units that Patroni accepts.
var lagUnits = []struct {
	suffix string
	bytes  int64
}{{"kB", 1 << 10}, {"MB", 1 << 20}, {"GB", 1 << 30}, {"TB", 1 << 40}, {"B", 1}, {"", 1}}

// parseLag parses a number of bytes such as 1048576 or 1MB; it returns -1 for "".
func parseLag(s string) (int64, error) {
	if s == "" {
		return -1, nil
	}
	for _, u := range lagUnits {
		number, ok := strings.CutSuffix(s, u.suffix)
		if !ok {
			continue
		}
		n, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
		if err != nil || n < 0 || n > (1<<62)/u.bytes {
			break
		}
		return n * u.bytes, nil
	}
	return 0, fmt.Errorf("lag=%q is not a number of bytes, such as 1048576 or 1MB", s)
}
