package volumes

import (
	"slices"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
)

func annotated(key, value string) Volume {
	v := Volume{PVC: &core.PersistentVolumeClaim{}}
	v.PVC.Annotations = map[string]string{key: value}
	return v
}

func TestVolume_Interval(t *testing.T) {
	for want, texts := range map[time.Duration][]string{
		time.Hour:        {"", "hourly"},
		90 * time.Minute: {"90m", "1h30m0s", "1.5h", " 1 hour 30 min\n"},
		24 * time.Hour:   {"1d", "24H", "Daily", "@daily"},
	} {
		for _, text := range texts {
			if v := annotated(IntervalAnnotation, text); v.Interval() != want || v.AnnotationErrors() != nil {
				t.Errorf("%q: got %s, %v; want %s", text, v.Interval(), v.AnnotationErrors(), want)
			}
		}
	}
}

func TestVolume_ExcludedPaths(t *testing.T) {
	want := []string{"cache", "My Logs/*"}
	for _, text := range []string{
		"cache,My Logs/*", " /cache/ , ./My Logs/**, ", "cache\r\nMy Logs/*\r\n", "- cache\n- 'My Logs/*'",
		`["cache", "My Logs/*"]`,
	} {
		if got := annotated(ExcludeAnnotation, text).ExcludedPaths(); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestVolume_InvalidAnnotationKeepsProtectionAndIsReported(t *testing.T) {
	for key, texts := range map[string][]string{
		IntervalAnnotation: {"0", "6", "0h", "-6h", "1m", "never", "0 3 * * *", "1 month", "9999999w", "6h!"},
		ExcludeAnnotation:  {"/", ".", "*", "/**", "a/..", "../a", "true", "a,!a/db", "a[", "**/a", "a/{b,db,c}"},
	} {
		for _, text := range texts {
			v := annotated(key, text)
			if v.Interval() != time.Hour || v.ExcludedPaths() != nil || len(v.AnnotationErrors()) != 1 {
				t.Errorf("%s=%q: got %s, %q, %v; want the defaults and an error",
					key, text, v.Interval(), v.ExcludedPaths(), v.AnnotationErrors())
			}
		}
	}
}
