// Package localnames checks that each part that looks up an operator's host name explains why a
// multicast name isn't found. It replaces the process's resolver, so it is a package of its own.
package localnames

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"strings"
	"testing"

	"kineshim/backup/store/s3store"
	"kineshim/backup/store/sftpstore"
	"kineshim/doctor/probe"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/netio/dialfailure"
	"kineshim/internal/netio/hostcache"
	"kineshim/kineshim/snapshot/etcdlive"
	"kineshim/kineshim/snapshot/kinedb"
	"kineshim/raftwitness/join"
	"kineshim/status/alarm"
)

func TestMain(m *testing.M) {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go answer(server)
		return client, nil
	}}
	m.Run()
}

// answer is a name server for one query in TCP's framing. It knows only known.local, as 127.0.0.1.
func answer(conn net.Conn) {
	defer conn.Close()
	var length uint16
	if binary.Read(conn, binary.BigEndian, &length) != nil {
		return
	}
	query := make([]byte, length)
	if _, err := io.ReadFull(conn, query); err != nil {
		return
	}

	// These are parts of RFC 1035's messages. A header follows the query's ID.
	const (
		headerBytes, typeAndClassBytes = 12, 4
		noSuchName                     = "\x81\x83\x00\x01\x00\x00\x00\x00\x00\x00"
		oneAnswer                      = "\x81\x80\x00\x01\x00\x01\x00\x00\x00\x00"
		knownIPv4                      = "\x05known\x05local\x00\x00\x01\x00\x01"
		loopbackRecord                 = "\xc0\x0c\x00\x01\x00\x01\x00\x00\x00\x3c\x00\x04\x7f\x00\x00\x01"
	)
	id, rest := string(query[:2]), string(query[headerBytes:])
	question := rest[:strings.IndexByte(rest, 0)+1+typeAndClassBytes]

	reply := id + noSuchName + question
	if question == knownIPv4 {
		reply = id + oneAnswer + question + loopbackRecord
	}
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
}

func testAlarm(ctx context.Context, settings config.Alarms) error {
	results, err := alarm.New(alarm.Config{Settings: settings, Log: slog.New(slog.DiscardHandler)}).Try(ctx)
	if err != nil {
		return err
	}
	return results[0].Err
}

// uses connect to host:port, or listen there.
var uses = map[string]func(ctx context.Context, address string) error{
	"SFTP backup": func(ctx context.Context, address string) error {
		to := &url.URL{User: url.User("me"), Host: address, Path: "/backup"}
		s, err := sftpstore.New(to, "SHA256:"+strings.Repeat("A", 43), []byte("password"))
		if err != nil {
			return err
		}
		defer s.Close()
		_, err = s.List(ctx)
		return err
	},
	"S3 backup": func(ctx context.Context, address string) error {
		s, err := s3store.New(s3store.Options{
			Bucket: "backup", Endpoint: "http://" + address, Region: "x", Credentials: []byte("access:secret"),
		})
		if err != nil {
			return err
		}
		defer s.Close()
		_, err = s.List(ctx)
		return err
	},
	"webhook": func(ctx context.Context, address string) error {
		return testAlarm(ctx, config.Alarms{Webhooks: []config.AlarmWebhook{{URL: "http://" + address}}})
	},
	"mail": func(ctx context.Context, address string) error {
		return testAlarm(ctx, config.Alarms{Mail: config.AlarmMail{Server: address, To: []string{"me@example.org"}}})
	},
	"member": func(ctx context.Context, address string) error {
		host, _, _ := net.SplitHostPort(address)
		_, err := (*hostcache.Cache)(nil).Lookup(ctx, host)
		return err
	},
	"member in the status": func(ctx context.Context, address string) error {
		_, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		failure := dialfailure.Failure{Kind: dialfailure.KindOf(err), Address: address}
		return fmt.Errorf("%s", failure.Describe(dialfailure.Member{Name: "node2"}))
	},
	"doctor": func(ctx context.Context, address string) error {
		_, err := probe.LocalNetwork{}.Dial(ctx, address)
		return err
	},
	"--check": func(ctx context.Context, address string) error {
		return configcheck.WitnessListeners(ctx, config.Witness{Listen: address}).Report("file", func(string) {})
	},
	"--advertise": func(ctx context.Context, address string) error {
		host, _, _ := net.SplitHostPort(address)
		_, err := join.LocalNames().Advertised(ctx, host)
		return err
	},
	"--witness and --raft": func(ctx context.Context, address string) error {
		return join.LocalNames().CheckResolvable(ctx, address)
	},
	"a joiner's port": func(_ context.Context, address string) error { return join.CanListen(address) },
	"import from PostgreSQL": func(ctx context.Context, address string) error {
		_, _, err := kinedb.OpenPostgres(ctx, "postgres://me@"+address+"/kine", nil)
		return err
	},
	"import from MySQL": func(ctx context.Context, address string) error {
		_, _, err := kinedb.OpenMySQL(ctx, "me@tcp("+address+")/kine", nil)
		return err
	},
}

func explains(err error) bool {
	return strings.Contains(fmt.Sprint(err), "names aren't supported: use the IP address or a DNS name")
}

func TestLookups_ExplainOnlyAnUnknownMulticastName(t *testing.T) {
	for _, name := range []string{"HTTP_PROXY", "http_proxy"} {
		t.Setenv(name, "")
	}

	for name, use := range uses {
		for host, want := range map[string]bool{"nas.local": true, "nas.invalid": false, "known.local": false} {
			t.Run(name+"/"+host, func(t *testing.T) {
				err := use(t.Context(), net.JoinHostPort(host, closedPort(t)))
				if explains(err) != want {
					t.Errorf("the error is %v; want the explanation: %t", err, want)
				}
				if host == "known.local" && strings.Contains(fmt.Sprint(err), "no such host") {
					t.Errorf("a name that DNS knows isn't found: %v", err)
				}
			})
		}
	}
}

// With any other name, etcd's client would wait for its timeout.
func TestImportFromEtcd_ExplainsAnUnknownMulticastName(t *testing.T) {
	_, _, err := etcdlive.Open(t.Context(), etcdlive.Config{Endpoints: []string{"https://nas.local:2379"}})
	if !explains(err) {
		t.Errorf("the error is %v", err)
	}
}

func closedPort(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	return fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)
}
