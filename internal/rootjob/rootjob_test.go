package rootjob

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

var errStopped, errFault = errors.New("stopped"), errors.New("injected fault")

// runnerDownFor returns a runner whose daemon answers with an error at first. Nothing is ever sent to it.
func runnerDownFor(down time.Duration, cause error) Runner {
	began := time.Now()
	return Runner{
		Pause:     time.Second,
		IsStopped: func(_ context.Context, err error) bool { return errors.Is(err, errStopped) },
		Dial: func(context.Context) (*Daemon, error) {
			if time.Since(began) < down {
				return nil, cause
			}
			conn, err := grpc.NewClient("passthrough:///unused", grpc.WithTransportCredentials(insecure.NewCredentials()))
			return &Daemon{Conn: conn}, err
		},
	}
}

func TestRun_AwaitsDaemon(t *testing.T) {
	for name, c := range map[string]struct {
		down, retryFor time.Duration
		cause, wantErr error
		wantRun        bool
	}{
		"a restart":                {down: 5 * time.Second, cause: errFault, wantRun: true},
		"unreachable":              {down: time.Hour, cause: errFault, wantErr: errFault},
		"stopped":                  {down: 5 * time.Second, cause: errStopped},
		"stopped, without a timer": {down: time.Hour, cause: errStopped, retryFor: Forever, wantRun: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ran := false
			job := Job{RetryFor: c.retryFor, Step: func(context.Context, *Daemon) (bool, error) {
				ran = true
				return false, nil
			}}

			err := runnerDownFor(c.down, c.cause).Run(t.Context(), job)
			if !errors.Is(err, c.wantErr) || ran != c.wantRun {
				t.Errorf("%s: Run() = %v, and the job ran: %t; want %v, %t", name, err, ran, c.wantErr, c.wantRun)
			}
		})
	}
}

func TestRun_RepeatsSteps(t *testing.T) {
	// In a script, + succeeds with more to do, . is done, x fails, and ! fails from an interruption.
	for script, wantErr := range map[string]error{
		".": nil, "++.": nil, "xx.": nil, "xxxx": errFault, "x+xx+xx.": nil, "+xxx": errFault, "+xx!": nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()

			steps, stops := 0, 0
			job := Job{Every: time.Second, RetryFor: 3 * time.Second, Stop: func() { stops++ }}
			job.Step = func(context.Context, *Daemon) (bool, error) {
				outcome := script[steps]
				steps++
				if outcome == '!' {
					interrupt()
				}
				if outcome == 'x' || outcome == '!' {
					return false, errFault
				}
				return outcome == '+', nil
			}

			err := runnerDownFor(0, nil).Run(ctx, job)
			if !errors.Is(err, wantErr) || steps != len(script) || stops != 1 {
				t.Errorf("%s: Run() = %v after %d steps and %d stops; want %v after all steps and one stop",
					script, err, steps, stops, wantErr)
			}
		})
	}
}

func TestRun_SlowOrFailedJobDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		done := make(chan struct{})
		waits := Job{Step: func(context.Context, *Daemon) (bool, error) {
			<-done
			return false, nil
		}}
		fails := Job{Step: func(context.Context, *Daemon) (bool, error) { return false, errFault }}
		last := Job{Step: func(context.Context, *Daemon) (bool, error) {
			close(done)
			return false, nil
		}}

		if err := runnerDownFor(0, nil).Run(t.Context(), waits, fails, last); !errors.Is(err, errFault) {
			t.Errorf("Run() = %v, want %v", err, errFault)
		}
	})
}

func TestRun_RepeatsJobAlongsideSlowerOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runs, began := 0, time.Now()
		quick := Job{AlongsideEvery: 10 * time.Second, Step: func(context.Context, *Daemon) (bool, error) {
			runs++
			return false, nil
		}}
		slow := Job{Step: func(context.Context, *Daemon) (bool, error) {
			time.Sleep(85 * time.Second)
			return false, nil
		}}

		err := runnerDownFor(0, nil).Run(t.Context(), slow, quick)
		if took := time.Since(began); err != nil || runs != 9 || took != 85*time.Second {
			t.Errorf("Run() = %v after %v and %d runs; want 9 runs, until the slow job ends", err, took, runs)
		}
	})
}
