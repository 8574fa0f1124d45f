package nodemetrics

import (
	"cmp"
	"slices"
	"strings"

	"kineshim/status/monitor"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// alias also exports a metric under etcd's name, where the meaning is the same, so that etcd's
// alert rules and Grafana dashboard work.
type alias struct {
	monitor.Metric
	// of is the metric's own name.
	of string
	// labels returns etcd's for the metric's own; nil: this value isn't etcd's. Without the
	// function, there are none.
	labels func(own map[string]string) []*dto.LabelPair
}

var (
	ofCalls   = []string{"grpc_service", "grpc_method", "grpc_type"}
	withCodes = append(slices.Clone(ofCalls), "grpc_code")
)

var aliases = []alias{
	{named("etcd_disk_wal_fsync_duration_seconds", monitor.Histogram, commitMetric), commitMetric.Name, nil},
	{named("etcd_disk_backend_commit_duration_seconds", monitor.Histogram, commitMetric), commitMetric.Name, nil},
	{named("grpc_server_started_total", monitor.Counter, requestMetric, ofCalls...), requestMetric.Name, callLabels},
	{named("grpc_server_started_total", monitor.Counter, streamsMetric, ofCalls...), streamsMetric.Name, callLabels},
	{named("grpc_server_handled_total", monitor.Counter, requestsMetric, withCodes...), requestsMetric.Name, callLabels},
	{named("grpc_server_handled_total", monitor.Counter, streamsEndedMetric, withCodes...),
		streamsEndedMetric.Name, callLabels},
	{named("grpc_server_handling_seconds", monitor.Histogram, requestMetric, ofCalls...), requestMetric.Name, callLabels},
}

func named(name string, t monitor.Type, own monitor.Metric, labels ...string) monitor.Metric {
	return monitor.Metric{Name: name, Type: t, Labels: labels,
		Help: "as etcd's: from `" + own.Name + "`", Source: own.Source}
}

// streamTypes are gRPC's names for the kinds of streams. All other methods are unary.
var streamTypes = map[string]string{
	"Watch/Watch": "bidi_stream", "Lease/LeaseKeepAlive": "bidi_stream", "KV/RangeStream": "server_stream",
	"Maintenance/Snapshot": "server_stream",
}

// callLabels derives the usual gRPC metric labels from a method such as KV/Txn.
func callLabels(own map[string]string) []*dto.LabelPair {
	service, method, ok := strings.Cut(own["method"], "/")
	if !ok {
		return nil
	}
	pair := func(name, value string) *dto.LabelPair { return &dto.LabelPair{Name: &name, Value: &value} }
	labels := []*dto.LabelPair{
		pair("grpc_service", servicePrefix[1:]+service), pair("grpc_method", method),
		pair("grpc_type", cmp.Or(streamTypes[own["method"]], "unary")),
	}
	if code, ok := own["code"]; ok {
		labels = append(labels, pair("grpc_code", code))
	}
	return labels
}

// withAliases adds the aliases to what a registry gathers.
func withAliases(own prometheus.Gatherer) prometheus.Gatherer {
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		all, err := own.Gather()
		made := map[string]*dto.MetricFamily{}
		for _, a := range aliases {
			at := slices.IndexFunc(all, func(f *dto.MetricFamily) bool { return f.GetName() == a.of })
			if at < 0 {
				continue
			}
			f := made[a.Name]
			if f == nil {
				f = &dto.MetricFamily{Name: &a.Name, Help: &a.Help, Type: dto.MetricType_HISTOGRAM.Enum()}
				if a.Type == monitor.Counter {
					f.Type = dto.MetricType_COUNTER.Enum()
				}
				made[a.Name] = f
			}
			f.Metric = append(f.Metric, a.values(all[at].Metric)...)
		}
		for _, f := range made {
			if len(f.Metric) > 0 {
				all = append(all, f)
			}
		}
		slices.SortFunc(all, func(a, b *dto.MetricFamily) int { return strings.Compare(a.GetName(), b.GetName()) })
		return all, err
	})
}

func (a alias) values(own []*dto.Metric) (renamed []*dto.Metric) {
	for _, m := range own {
		v := &dto.Metric{Counter: m.Counter, Histogram: m.Histogram}
		if a.Type == monitor.Counter && m.Histogram != nil {
			n := float64(m.Histogram.GetSampleCount())
			v = &dto.Metric{Counter: &dto.Counter{Value: &n}}
		}
		if a.labels != nil {
			labels := map[string]string{}
			for _, l := range m.Label {
				labels[l.GetName()] = l.GetValue()
			}
			if v.Label = a.labels(labels); v.Label == nil {
				continue
			}
		}
		renamed = append(renamed, v)
	}
	return renamed
}
