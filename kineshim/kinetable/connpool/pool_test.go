package connpool

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/testkit/pgtest"
)

// After a slow write, pgx has a goroutine that reads from the socket until PostgreSQL sends
// something again.
func TestAlive_NeverBlocks(t *testing.T) {
	pg := pgtest.New(t)
	conn, err := pgx.Connect(t.Context(), pg.SuperDSN("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	started := make(chan struct{})
	go func() {
		close(started)
		_, err := conn.PgConn().Conn().Read(make([]byte, 1))
		ended <- err
	}()
	<-started
	for deadline := time.Now().Add(50 * time.Millisecond); time.Now().Before(deadline); {
		looked := make(chan bool, 1)
		go func() { looked <- Alive(conn) }()
		select {
		case lives := <-looked:
			if !lives {
				t.Fatal("the connection is reported dead")
			}
		case <-time.After(time.Minute):
			t.Fatal("waits for the reader")
		}
	}
	Abandon(conn)
	if err := <-ended; err == nil {
		t.Error("there was something to read")
	}
	if Alive(conn) {
		t.Error("a closed connection lives")
	}
}
