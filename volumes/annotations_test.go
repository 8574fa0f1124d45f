package volumes

import (
	"slices"
	"strings"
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

func TestVolume_RecoversOnlyWithADuration(t *testing.T) {
	for want, texts := range map[string][]string{
		"":              {"15m", "1 Hour", "daily", "31d"},
		"opted out":     {"false", "off", "no", "never", "0", "none", "disabled", "off\u200b"},
		"invalid value": {"true", "yes", "on", "1", "15", "14m", "0m", "32d", "-1h", "of", "“1h”", "15\u00a0m"},
	} {
		for _, text := range texts {
			for _, typed := range []string{text, strings.ToUpper(text), " " + text + "\n"} {
				v := annotated(RecoverAnnotation, typed)
				recovers, optedOut, invalid := want == "", want == "opted out", want == "invalid value"

				if (v.AcceptedLoss() > 0) != recovers || v.WantsRecovery() == optedOut {
					t.Errorf("%q: the loss is %v, and WantsRecovery() = %t", typed, v.AcceptedLoss(), v.WantsRecovery())
				}
				if !strings.Contains(v.WhyNoRecovery(), want) || (v.AnnotationErrors() != nil) != invalid {
					t.Errorf("%q: got %q and %v; want %q", typed, v.WhyNoRecovery(), v.AnnotationErrors(), want)
				}
			}
		}
	}
}

func TestVolume_SwitchWorksOrIsReported(t *testing.T) {
	for _, key := range []string{BackupAnnotation, PauseAnnotation} {
		for text, want := range map[string]string{
			"false": "off", "False": "off", "off": "off", "OFF": "off", "no": "off", "0": "off", "false ": "off",
			"true": "on", "Yes": "on", "flase": "reported", "6h": "reported",
		} {
			v := annotated(key, text)
			isOff := v.Excluded() || !v.Pauses()
			if isOff != (want == "off") || (v.AnnotationErrors() != nil) != (want == "reported") {
				t.Errorf("%s=%q: off: %t, with %v; want it %s", key, text, isOff, v.AnnotationErrors(), want)
			}
		}
	}
}

func TestVolume_MistypedKeyIsReported(t *testing.T) {
	keys := []string{BackupAnnotation, PauseAnnotation, IntervalAnnotation, ExcludeAnnotation, RecoverAnnotation}
	for _, key := range keys {
		labeled := annotated("volume.kubernetes.io/selected-node", "node1")
		labeled.PVC.Labels = map[string]string{key: "false"}

		mistyped := []Volume{labeled, annotated(strings.Replace(key, "/", ".io/", 1), "false")}
		for i := range key {
			mistyped = append(mistyped, annotated(key[:i]+key[i+1:], "false"))
		}

		for _, v := range mistyped {
			if errs := v.AnnotationErrors(); len(errs) != 1 || !strings.Contains(errs[0].Error(), key) {
				t.Errorf("%v: AnnotationErrors() = %v; want one that names %s", v.PVC.Annotations, errs, key)
			}
		}
	}

	if errs := annotated(SyncAnnotation, "true").AnnotationErrors(); errs != nil {
		t.Errorf("our own annotation is reported: %v", errs)
	}
}

func TestVolume_MistypedOptInWantsRecovery(t *testing.T) {
	wants := map[string]bool{
		"kineshim/recovery": true, "kineshim.io/recover": true, "Kineshim/Recover": true, "kineshim/auto-recover": true,
		"example.com/recover": false, "recover": false, "kineshim/bakup": false, BackupAnnotation: false,
		PauseAnnotation: false, IntervalAnnotation: false, ExcludeAnnotation: false, SyncAnnotation: false,
	}
	for i := range RecoverAnnotation {
		wants[RecoverAnnotation[:i]+RecoverAnnotation[i+1:]] = true
	}

	for key, want := range wants {
		labeled := annotated("", "")
		labeled.PVC.Labels = map[string]string{key: "15m"}
		for _, v := range []Volume{annotated(key, "15m"), labeled} {
			if v.WantsRecovery() != want || v.AcceptedLoss() > 0 || (want && !strings.Contains(v.WhyNoRecovery(), key)) {
				t.Errorf("%s: WantsRecovery() = %t, with %q; want %t", key, v.WantsRecovery(), v.WhyNoRecovery(), want)
			}

			v.PVC.Annotations[RecoverAnnotation] = "off"
			if v.WantsRecovery() {
				t.Errorf("%s overrides %s=off", key, RecoverAnnotation)
			}
		}

		if annotated(key, "off").WantsRecovery() {
			t.Errorf("%s=off opts in", key)
		}
	}
}
