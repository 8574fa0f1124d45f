package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestBackup_Defaults(t *testing.T) {
	n, err := load1(t, good+"backup: {to: '/mnt/my nas#1', keep: {days: 3}}\n")
	want := Backup{
		To: "/mnt/my nas#1", Interval: time.Minute, VerifyAt: "03:00", DatabasesEvery: time.Hour, Keep: Keep{24, 3, 8},
	}
	if err != nil || n.Backup != want {
		t.Errorf("%+v, %v", n.Backup, err)
	}
	if n, err := load1(t, good); err != nil || n.Backup != (Backup{}) {
		t.Errorf("without the section: %+v, %v", n.Backup, err)
	}
}

func TestBackup_Validation(t *testing.T) {
	const s3 = "to: 's3://b/p', credentials_file: /c"
	for text, want := range map[string]string{
		s3 + ", endpoint: 'http://[::1]:9000/'":             "<nil>",
		"to: 'sftp://u@nas:2222/~/b', credentials_file: /c": "<nil>",
		"interval: 5s":                            "backup.to: must be",
		"to: nas/backups":                         "backup.to: must be",
		"to: 'https://s3.example.net/b'":          "backup.to: must be",
		"to: 's3://b/p?key=hunter2'":              "backup.to: must be",
		"to: 's3://id:hunter2@b/p'":               "must not contain credentials",
		"to: 'sftp://u:hunter2@nas/b'":            "must not contain credentials",
		"to: 'sftp://nas/b'":                      "has no user",
		"to: 's3://b'":                            "backup.credentials_file: is required",
		"to: 's3://b', credentials_file: c":       "backup.credentials_file",
		"to: /b, endpoint: 'https://x'":           "only applies to s3://",
		s3 + ", endpoint: s3.example.net":         "backup.endpoint: must be",
		s3 + ", endpoint: 'https://x/bucket'":     "backup.endpoint: must be",
		s3 + ", endpoint: 'https://id:hunter2@x'": "backup.endpoint: must be",
		"to: /b, interval: 500ms":                 "backup.interval",
		"to: /b, interval: 2h":                    "backup.interval",
		"to: /b, databases_every: 1s":             "backup.databases_every",
		"to: /b, verify_at: '24:00'":              "backup.verify_at",
		"to: /b, keep: {weeks: -1}":               "backup.keep",
		"to: /b}\nengine: kine\n#":                "requires engine: native",
	} {
		_, err := load1(t, good+"backup: {"+text+"}\n")
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}
