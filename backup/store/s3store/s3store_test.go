package s3store

import (
	"bytes"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"kineshim/backup/store"
	"kineshim/backup/store/storetest"
)

func open(t *testing.T, o Options) *Store {
	s, err := New(o)
	storetest.Check(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func fakeOptions(server *storetest.S3, prefix string) Options {
	return Options{Endpoint: server.URL, Bucket: server.Bucket, Credentials: server.Credentials, Prefix: prefix}
}

func mockOptions(t *testing.T, start func(*httptest.Server), handler http.HandlerFunc) (Options, *httptest.Server) {
	server := httptest.NewUnstartedServer(handler)
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	start(server)
	t.Cleanup(server.Close)
	return Options{Endpoint: server.URL, Bucket: "backups", Region: "r", Credentials: []byte("ACCESS:SECRET")}, server
}

func TestStore_Contract(t *testing.T) {
	server := storetest.StartS3(t)
	storetest.Run(t, func(t *testing.T, name string) store.Store { return open(t, fakeOptions(server, "/"+name)) })
}

func TestStore_OneRequestPerCall(t *testing.T) {
	server := storetest.StartS3(t)
	s := open(t, fakeOptions(server, ""))
	storetest.Put(t, s, store.Marker, "{}")
	server.SetDown(true)
	if s.Delete(t.Context(), store.Marker) == nil {
		t.Fatal("Delete succeeded while the server was down")
	}
	server.SetDown(false)
	storetest.WantContent(t, s, store.Marker, "{}")
	storetest.WantList(t, s, nil)
	storetest.Check(t, s.Delete(t.Context(), store.Marker))
	want := map[string]int{"LOCATION": 1, "PUT": 1, "GET": 1, "LIST": 1, "DELETE": 1}
	if got := server.Requests(); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestStore_AbortsFailedMultipartUpload(t *testing.T) {
	server := storetest.StartS3(t)
	s := open(t, fakeOptions(server, ""))
	storetest.WantError(t, s.Put(t.Context(), "a", bytes.NewReader(nil), partSize+1), "too short")
	if got := server.Requests(); got["POST"] != 1 || got["DELETE"] != 1 {
		t.Errorf("got %v", got)
	}
}

func TestStore_Versions(t *testing.T) {
	o := fakeOptions(storetest.StartS3(t), "p")
	s := open(t, o)
	storetest.Check(t, s.addressing.usual.EnableVersioning(t.Context(), o.Bucket))
	storetest.Put(t, s, store.Marker, "{}")
	storetest.Put(t, s, "a/b", "first")
	storetest.Put(t, s, "a/b", "overwritten")
	storetest.Check(t, s.Delete(t.Context(), "a/b"))
	o.Versions = true
	storetest.WantContent(t, open(t, o), "a/b", "first")
	storetest.WantList(t, open(t, o), map[string]int64{"a/b": 5})
}

func TestStore_SendsPlainBodyWithMD5(t *testing.T) {
	sums := map[bool]string{false: "UNSIGNED-PAYLOAD", true: fmt.Sprintf("%x", sha256.Sum256([]byte("x")))}
	for signed, sum := range sums {
		o, _ := mockOptions(t, (*httptest.Server).Start, func(_ http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil || string(body) != "x" || r.Header.Get("Content-Md5") != "ndTkYSaMgDT1yFZOFVxnpg==" ||
				r.Header.Get("X-Amz-Content-Sha256") != sum {
				t.Errorf("got %q, %v, %v", body, err, r.Header)
			}
		})
		o.SignedPayload = signed
		storetest.Put(t, open(t, o), "a", "x")
	}
}

func TestStore_PrivateCA(t *testing.T) {
	o, server := mockOptions(t, (*httptest.Server).StartTLS, func(http.ResponseWriter, *http.Request) {})
	storetest.WantError(t, open(t, o).Delete(t.Context(), "a"), "set backup.ca_file")
	o.CA = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	storetest.Put(t, open(t, o), "a", "x")
}

func TestStore_ExplainsErrorsWithoutKeys(t *testing.T) {
	for code, want := range map[string]string{
		"InvalidAccessKeyId": "check the credentials file", "NoSuchBucket": "create it", "RequestTimeTooSkewed": "NTP",
		"AuthorizationHeaderMalformed": "set backup.region to garage", "Other": "HTTP status 403",
	} {
		o, _ := mockOptions(t, (*httptest.Server).Start, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>ACCESS SECRET</Message><Region>garage</Region></Error>", code)
		})
		_, err := open(t, o).Get(t.Context(), "a")
		storetest.WantError(t, err, want)
		if strings.Contains(err.Error(), "ACCESS") || strings.Contains(err.Error(), "SECRET") {
			t.Error(err)
		}
	}
}

func TestParseKeys_Formats(t *testing.T) {
	for _, file := range []string{
		"AK\ns/+:k=", "\ufeffAK\r\ns/+:k=\r\n\r\n", "AK:s/+:k=\n",
		"[other]\naws_access_key_id=x\n[default]\n; note\naws_access_key_id = AK\naws_secret_access_key = s/+:k=\nregion=r",
		"[nas]\ntype = s3\naccess_key_id = AK\nsecret_access_key = s/+:k=\n",
		"# keys\nexport AWS_SECRET_ACCESS_KEY='s/+:k=' # note\nAWS_ACCESS_KEY_ID=\"AK\"\n",
		"AK\rs/+:k=\r", "AK: s/+:k=", `"AK" : 's/+:k='`, "\"AK\"\n\"s/+:k=\"\n",
		`{"url":"http://nas:9001/api","accessKey":"AK","secretKey":"s/+:k="}`,
		"{\n \"AccessKey\": {\n  \"AccessKeyId\": \"AK\",\n  \"SecretAccessKey\": \"s\\/+:k=\"\n }\n}",
	} {
		if got, err := parseKeys([]byte(file)); err != nil || got != (keys{access: "AK", secret: "s/+:k="}) {
			t.Errorf("%q: got %v, %v", file, got, err)
		}
	}
	for _, file := range []string{
		"", "AK", "AK:", "a\nb\nc", "AWS_ACCESS_KEY_ID=AK\nother", "PASSWORD=s\nUSER=AK", "AK\n“s”",
		`{"user":"AK","password":"s"}`, `{"accessKey":"AK","secretKey":"s"`, `"AK:s"`, "<AK>\n<s>",
		`{"a":{"accessKey":"AK","secretKey":"s"},"b":{"accessKey":"AL","secretKey":"t"}}`,
		"[a]\naccess_key=AK\nsecret_key=s\n[b]\naccess_key=AK\nsecret_key=s",
	} {
		if got, err := parseKeys([]byte(file)); err == nil {
			t.Errorf("%q: got %v", file, got)
		}
	}
}

func TestParseKeys_KeepsPunctuationInAPassword(t *testing.T) {
	for _, secret := range []string{`"quoted"`, "two ; words #", "{[<'"} {
		want := keys{access: "tenant$user:sub", secret: secret}
		if got, err := parseKeys([]byte(want.access + "\n" + secret)); err != nil || got != want {
			t.Errorf("parseKeys() = %q, %v; want %q", got, err, want)
		}
	}
}

func TestParseKeys_ReadsGeneratedLabeledFiles(t *testing.T) {
	const seed = 1
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	line := func(name, value string) string {
		quote := pick("", `"`, "'")
		return pick("", "  ", "export ") + name + pick("=", " = ", ":", ": ", "\t=\t") + quote + value + quote +
			pick("", " ", " # note", " ; note", "\t; a=b") + pick("\n", "\r\n", "\r", "\n\n")
	}

	want := keys{access: "AK", secret: "s/+#;k="}
	for range 1000 {
		lines := []string{
			line(pick("AWS_ACCESS_KEY_ID", "access_key", "Access Key", "accessKeyId", "SecretId"), want.access),
			line(pick("aws_secret_access_key", "secret-key", "Secret access key", "SecretKey"), want.secret),
			pick("", "# note\n", line("region", "eu-1")),
		}
		random.Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })

		file := pick("", "[default]\n") + strings.Join(lines, "")
		if got, err := parseKeys([]byte(file)); err != nil || got != want {
			t.Fatalf("seed %d: parseKeys(%q) = %q, %v; want %q", seed, file, got, err, want)
		}
	}
}

func TestStore_ArchivedObjects(t *testing.T) {
	o, _ := mockOptions(t, (*httptest.Server).Start, func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("list-type") {
			refuse(w, "InvalidObjectState")
			return
		}
		fmt.Fprint(w, "<ListBucketResult>")
		for _, class := range []string{"STANDARD", "GLACIER_IR", "GLACIER", "ColdArchive"} {
			fmt.Fprintf(w, "<Contents><Key>%s</Key><StorageClass>%[1]s</StorageClass></Contents>", class)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	})
	s := open(t, o)

	objects, err := s.List(t.Context())
	storetest.Check(t, err)
	got := map[string]bool{}
	for _, object := range objects {
		got[object.Name] = object.Archived
	}
	want := map[string]bool{"STANDARD": false, "GLACIER_IR": false, "GLACIER": true, "ColdArchive": true}
	if !maps.Equal(got, want) {
		t.Errorf("archived = %v, want %v", got, want)
	}

	if _, err := s.GetRange(t.Context(), "GLACIER", 0, 1); !errors.Is(err, store.ErrArchived) || !store.IsPermanent(err) {
		t.Errorf("GetRange() = %v, want a permanent ErrArchived", err)
	}
}
