package backupservers

import (
	"fmt"
	"testing"

	"kineshim/backup/destination"
	"kineshim/backup/store"
	"kineshim/backup/store/storetest"
	"kineshim/internal/config"
)

func read(t *testing.T, c config.Backup) destination.Options {
	storetest.Check(t, c.CheckDestination())
	o, err := destination.Read(c)
	storetest.Check(t, err)
	return o
}

func open(t *testing.T, o destination.Options) store.Store {
	s, err := destination.Open(t.Context(), o)
	storetest.Check(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func contract(t *testing.T, title string, o destination.Options) {
	t.Run(title, func(t *testing.T) {
		storetest.Run(t, func(t *testing.T, name string) store.Store {
			below := o
			below.To += "/" + title + "/" + name
			return open(t, below)
		})
	})
}

func wantError(t *testing.T, o destination.Options, text string) {
	t.Helper()
	_, err := open(t, o).List(t.Context())
	t.Log(err)
	storetest.WantError(t, err, text)
}

func testS3(t *testing.T, o destination.Options) {
	contract(t, "Unsigned", o)
	signed := o
	signed.SignedPayload = true
	contract(t, "Signed", signed)
	t.Run("SeveralPages", func(t *testing.T) {
		o := o
		o.To += "/pages"
		s, want := open(t, o), map[string]int64{}
		storetest.Put(t, s, store.Marker, "{}")
		for i := range 1010 {
			name := fmt.Sprint(i%3, "/", i)
			storetest.Put(t, s, name, "x")
			want[name] = 1
		}
		storetest.WantList(t, s, want)
	})
	t.Run("Mistakes", func(t *testing.T) {
		secret, access, bucket := o, o, o
		secret.Credentials, access.Credentials, bucket.To = []byte(accessKey+":wrong"), []byte("OTHER:wrong"), "s3://none/x"
		wantError(t, secret, "secret key")
		wantError(t, access, "access key")
		wantError(t, bucket, "bucket none doesn't exist")
	})
}

func TestSeaweedFS_Store(t *testing.T) {
	o := read(t, StartSeaweedFS(t))
	testS3(t, o)
	o.To = "s3://" + LockedBucket + "/cluster"
	contract(t, "Locked", o)
	t.Run("Versions", func(t *testing.T) {
		o.To += "/versions"
		s := open(t, o)
		storetest.Put(t, s, store.Marker, "{}")
		for _, name := range []string{"a/deleted", "a/overwritten"} {
			storetest.Put(t, s, name, "first")
			storetest.Put(t, s, name, "second")
		}
		storetest.Check(t, s.Delete(t.Context(), "a/deleted"))
		storetest.WantList(t, s, map[string]int64{"a/overwritten": 6})
		o.Versions = true
		s = open(t, o)
		storetest.WantContent(t, s, "a/deleted", "first")
		storetest.WantList(t, s, map[string]int64{"a/deleted": 5, "a/overwritten": 5})
		storetest.WantContent(t, s, "a/overwritten", "first")
	})
}

func TestRclone_Store(t *testing.T) { testS3(t, read(t, StartRclone(t))) }

func TestOpenSSH_Store(t *testing.T) {
	o := read(t, StartOpenSSH(t))
	contract(t, "Key", o)
	password, unknown := o, o
	password.Credentials, unknown.HostKey = []byte("wrong"), ""
	wantError(t, password, "rejects user")
	wantError(t, unknown, "SHA256:")
}
