package nodemetrics

import (
	"time"

	"kineshim/status/monitor"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
)

// Histogram buckets. The durations range from an in-memory read to a failover, each about 2.5 times
// the one before.
var (
	fromMicroseconds = []float64{25e-6, 100e-6, 250e-6, 1e-3, 2.5e-3, 5e-3, 10e-3,
		25e-3, 50e-3, 100e-3, 250e-3, 500e-3, 1, 2.5, 5, 10}
	counts = []float64{1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 4096, 8192}
)

// The metrics that are measured as they happen.
var (
	queueMetric = histogram("kineshim_queue_seconds", "time that an operation waited in the sequencer's queue")
	batchMetric = histogram("kineshim_batch_seconds",
		"how long a batch of changes was collected before it was sent to PostgreSQL")
	commitMetric = histogram("kineshim_commit_seconds",
		"time from sending a batch until it was durable, including on the standby if commits wait for it")
	operationsMetric = histogram("kineshim_batch_operations", "operations in a batch")
	watchLagMetric   = monitor.Metric{Name: "kineshim_watch_lag_seconds",
		Type: monitor.Histogram, Source: "native engine, on either node",
		Help: "time from the publication of an event on this server until it was written to a watching client's " +
			"connection, without watches that are catching up"}
	requestMetric = monitor.Metric{Name: "kineshim_request_seconds", Type: monitor.Histogram, Labels: []string{"method"},
		Help: "latency of unary etcd API calls by this server's clients, including waits for a primary"}
	requestsMetric = monitor.Metric{Name: "kineshim_requests_total", Type: monitor.Counter,
		Labels: []string{"method", "code"}, Source: "for each combination that has occurred",
		Help: "unary calls of etcd's API by clients of this server, by method and gRPC code"}
	streamsMetric = monitor.Metric{Name: "kineshim_streams_total", Type: monitor.Counter, Labels: []string{"method"},
		Help: "etcd API streams that clients have opened at this server, such as watches"}
	streamsEndedMetric = monitor.Metric{Name: "kineshim_streams_ended_total", Type: monitor.Counter,
		Labels: []string{"method", "code"}, Source: "for each combination that has occurred",
		Help: "etcd API streams that have closed, by gRPC code"}
)

var measured = []monitor.Metric{requestsMetric, requestMetric, streamsMetric, streamsEndedMetric,
	queueMetric, batchMetric, operationsMetric, commitMetric, watchLagMetric}

func histogram(name, help string) monitor.Metric {
	return monitor.Metric{Name: name, Type: monitor.Histogram, Help: help, Source: "native engine, on the primary"}
}

func newCounters(m monitor.Metric) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: m.Name, Help: m.Help}, m.Labels)
}

func newHistogram(m monitor.Metric, buckets []float64) prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Name: m.Name, Help: m.Help, Buckets: buckets})
}

// methods are the unary calls of etcd's API, by their label value. All other calls are counted as
// "other".
var methods = []string{
	"KV/Range", "KV/Put", "KV/DeleteRange", "KV/Txn", "KV/Compact",
	"Lease/LeaseGrant", "Lease/LeaseRevoke", "Lease/LeaseTimeToLive", "Lease/LeaseLeases",
	"Cluster/MemberAdd", "Cluster/MemberRemove", "Cluster/MemberUpdate", "Cluster/MemberList", "Cluster/MemberPromote",
	"Maintenance/Alarm", "Maintenance/Status", "Maintenance/Defragment", "Maintenance/Hash",
	"Maintenance/HashKV", "Maintenance/MoveLeader", "Maintenance/Downgrade",
}

const (
	servicePrefix = "/etcdserverpb."
	otherMethod   = "other"
	// knownCodes is the number of gRPC's codes, from OK on.
	knownCodes = int(codes.Unauthenticated) + 1
)

// failoverCodes are what calls fail with when no primary answers in time.
var failoverCodes = []codes.Code{codes.Unavailable, codes.DeadlineExceeded}

// requests counts and times unary calls. A call needs no lookup by label values and no allocation.
type requests struct {
	seconds *prometheus.HistogramVec
	total   *prometheus.CounterVec
	// of is keyed by the full method name, "" for others, and never changes. The counters for most
	// codes are created with the first such call.
	of map[string]*ofMethod
}

type ofMethod struct {
	name    string
	seconds prometheus.Observer
	ok      prometheus.Counter
}

func newRequests() *requests {
	r := &requests{
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: requestMetric.Name,
			Help: requestMetric.Help, Buckets: fromMicroseconds}, requestMetric.Labels),
		total: newCounters(requestsMetric),
		of:    map[string]*ofMethod{},
	}
	for _, m := range append([]string{otherMethod}, methods...) {
		full := servicePrefix + m
		if m == otherMethod {
			full = ""
		}
		r.of[full] = &ofMethod{name: m}
	}
	for _, m := range r.of {
		m.seconds, m.ok = r.seconds.WithLabelValues(m.name), r.total.WithLabelValues(m.name, codes.OK.String())
		for _, code := range failoverCodes { // so that the first failure counts as an increase
			r.total.WithLabelValues(m.name, code.String())
		}
	}
	return r
}

func (r *requests) answered(method string, code codes.Code, took time.Duration) {
	m := r.of[method]
	if m == nil {
		m = r.of[""]
	}
	m.seconds.Observe(took.Seconds())
	if code == codes.OK {
		m.ok.Inc()
		return
	}
	if int(code) >= knownCodes {
		code = codes.Unknown
	}
	r.total.WithLabelValues(m.name, code.String()).Inc()
}
