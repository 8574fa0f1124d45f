package nodemetrics

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"kineshim/status/monitor"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"google.golang.org/grpc/codes"
)

// Registry has a data node's metrics. Its histograms take seconds; table.go and measured.go
// document them.
type Registry struct {
	Queue, Batch, Commit, BatchOperations, WatchLag prometheus.Histogram

	requests              *requests
	streams, streamsEnded *prometheus.CounterVec
	registry              *prometheus.Registry
}

// New returns a Registry that is independent of Prometheus' default one. It calls ask for each
// scrape; ask must not block.
func New(ask func() Sample) *Registry {
	r := &Registry{
		Queue: newHistogram(queueMetric, fromMicroseconds), Batch: newHistogram(batchMetric, fromMicroseconds),
		Commit:          newHistogram(commitMetric, fromMicroseconds),
		BatchOperations: newHistogram(operationsMetric, counts), WatchLag: newHistogram(watchLagMetric, fromMicroseconds),
		requests: newRequests(), streams: newCounters(streamsMetric), streamsEnded: newCounters(streamsEndedMetric),
		registry: prometheus.NewRegistry(),
	}
	for method := range streamTypes { // so that the first one counts as an increase
		r.streams.WithLabelValues(method)
		r.streamsEnded.WithLabelValues(method, codes.OK.String())
	}
	r.registry.MustRegister(
		newCollector(ask), r.Queue, r.Batch, r.Commit, r.BatchOperations, r.WatchLag,
		r.requests.seconds, r.requests.total, r.streams, r.streamsEnded,
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return r
}

// Answered counts a client's unary call.
func (r *Registry) Answered(method string, code codes.Code, took time.Duration) {
	r.requests.answered(method, code, took)
}

// Streamed counts a client's stream. The caller reports its end.
func (r *Registry) Streamed(method string) (ended func(codes.Code)) {
	method = strings.TrimPrefix(method, servicePrefix)
	r.streams.WithLabelValues(method).Inc()
	return func(code codes.Code) { r.streamsEnded.WithLabelValues(method, code.String()).Inc() }
}

// maxScrapes limits concurrent scrapes.
const maxScrapes = 4

// Handler serves the metrics to Prometheus.
func (r *Registry) Handler() http.Handler {
	return promhttp.HandlerFor(withAliases(r.registry),
		promhttp.HandlerOpts{MaxRequestsInFlight: maxScrapes, ErrorHandling: promhttp.ContinueOnError})
}

// Metrics returns all of a data node's own metrics. The page also has client_golang's go_* and
// process_* ones.
func Metrics() []monitor.Metric {
	var all []monitor.Metric
	for _, m := range table {
		all = append(all, m.Metric)
	}
	all = append(all, measured...)
	for _, a := range aliases {
		if !slices.ContainsFunc(all, func(m monitor.Metric) bool { return m.Name == a.Name }) {
			all = append(all, a.Metric)
		}
	}
	return all
}

// collector reads metrics from a Sample.
type collector struct {
	ask   func() Sample
	descs []*prometheus.Desc // of table
}

func newCollector(ask func() Sample) *collector {
	c := &collector{ask: ask}
	for _, m := range table {
		c.descs = append(c.descs, prometheus.NewDesc(m.Name, m.Help, m.Labels, nil))
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(to chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		to <- d
	}
}

// Collect implements prometheus.Collector. All values come from one sample.
func (c *collector) Collect(to chan<- prometheus.Metric) {
	s := c.ask()
	for i, m := range table {
		t := prometheus.GaugeValue
		if m.Type == monitor.Counter {
			t = prometheus.CounterValue
		}
		m.read(&s, func(v float64, labels ...string) {
			for j := range labels { // some are users' text, and invalid UTF-8 would panic
				labels[j] = strings.ToValidUTF8(labels[j], "\uFFFD")
			}
			to <- prometheus.MustNewConstMetric(c.descs[i], t, v, labels...)
		})
	}
}
