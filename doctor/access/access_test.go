package access_test

import (
	"io/fs"
	"strings"
	"testing"

	"kineshim/doctor/access"
	"kineshim/doctor/doctortest"
)

var kineshim = access.User{Name: "kineshim", UID: 995, GIDs: []int{995}}

func TestRemedy_KeepsOtherUsersAccess(t *testing.T) {
	const key = "/etc/ssl/private/shim.key"
	closed := doctortest.Files{"/etc/ssl/private": {0, 110, fs.ModeDir | 0o710}, key: {0, 110, 0o640}}
	for name, tc := range map[string]struct {
		files doctortest.Files
		path  string
		user  access.User
		want  string
	}{
		"another group's directory": {closed, key, kineshim, "usermod -aG $(stat -c %G /etc/ssl/private) kineshim"},
		"in the group":              {closed, key, access.User{Name: "kineshim", UID: 995, GIDs: []int{995, 110}}, ""},
		"that reads all":            {closed, key, access.User{Name: "kineshim", UID: 995, ReadsAll: true}, ""},
		"another group's file": {doctortest.Files{"/etc/shim.key": {0, 110, 0o640}}, "/etc/shim.key",
			kineshim, "usermod -aG $(stat -c %G /etc/shim.key) kineshim"},
		"a file that no group may read": {doctortest.Files{"/etc/shim.key": {0, 110, 0o600}}, "/etc/shim.key",
			kineshim, "chgrp kineshim /etc/shim.key"},
		"root's home": {doctortest.Files{"/root": {0, 0, fs.ModeDir | 0o700}, "/root/key": {0, 0, 0o600}},
			"/root/key", kineshim, "put a copy where kineshim can read it"},
		"a directory of another's alone": {doctortest.Files{"/home/x": {1000, 1000, fs.ModeDir | 0o700},
			"/home/x/key": {0, 0, 0o600}}, "/home/x/key", kineshim, "put a copy where kineshim can read it"},
	} {
		if got := access.Remedy(access.Check(tc.files, tc.user, tc.path, 4)); (got == "") != (tc.want == "") ||
			!strings.Contains(got, tc.want) {
			t.Errorf("%s: %q, want %q", name, got, tc.want)
		}
	}
	if err := access.Check(closed, access.User{Name: "kineshim", UID: 995, ReadsAll: true}, key, 2); err == nil {
		t.Error("who may read all may write")
	}
}
