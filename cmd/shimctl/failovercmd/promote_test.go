package failovercmd

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/cmd/shimctl/membercmd"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

var shimctl = ShimctlWith(NewPromote, NewServe, NewPause, NewResume, membercmd.NewNode)

func TestPromote_ReportsDuration(t *testing.T) {
	c := &FakeNode{OnStatus: Always(Paired())}
	r := shimctl.Invoke(t, []string{Serve(t, c)}, "", "promote", "b")
	r.Expect(t, exitcode.OK, "b is now the primary: epoch 5, took 280 ms.\n")
	p := c.Promotions()
	if len(p) != 1 || p[0].Node != "b" || p[0].Force || p[0].Confirm != "" || !strings.Contains(p[0].Operator, "@") {
		t.Errorf("asked for %v", p)
	}
}

func TestPromote_ExplainsRefusal(t *testing.T) {
	for name, promote := range map[string]func(context.Context, *proto.PromoteRequest) (*proto.PromoteResponse, error){
		"answer": func(context.Context, *proto.PromoteRequest) (*proto.PromoteResponse, error) {
			return &proto.PromoteResponse{Reason: "b is not in sync; wait until it is"}, nil
		},
		"status": func(context.Context, *proto.PromoteRequest) (*proto.PromoteResponse, error) {
			return nil, status.Error(codes.FailedPrecondition, "b is not in sync; wait until it is")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := Serve(t, &FakeNode{OnStatus: Always(Cloning()), OnPromote: promote})
			shimctl.Invoke(t, []string{s}, "", "promote", "b").Expect(t, exitcode.Unsafe,
				"stderr: b was not promoted, nothing has changed: b is not in sync; wait until it is")
		})
	}
}

func TestPromote_UnknownOutcomeIsNotFailure(t *testing.T) {
	for name, c := range map[string]struct {
		promote func(context.Context, *proto.PromoteRequest) (*proto.PromoteResponse, error)
		says    string
	}{
		"silence": {func(ctx context.Context, _ *proto.PromoteRequest) (*proto.PromoteResponse, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}, "b is not serving after 200ms, but the promotion may still succeed"},
		"connection lost": {func(context.Context, *proto.PromoteRequest) (*proto.PromoteResponse, error) {
			return nil, status.Error(codes.Unavailable, "connection reset")
		}, "the promotion of b was requested and may still succeed"},
		"begun": {func(context.Context, *proto.PromoteRequest) (*proto.PromoteResponse, error) {
			return nil, status.Error(codes.Aborted, "b took the role over, and does not serve yet")
		}, "b took the role over, and does not serve yet\nthe promotion of b has started and may still succeed"},
	} {
		t.Run(name, func(t *testing.T) {
			s := Serve(t, &FakeNode{OnStatus: Always(Paired()), OnPromote: c.promote})
			wait := "--wait=1m"
			if name == "silence" {
				wait = "--wait=200ms"
			}
			shimctl.Invoke(t, []string{s}, "", "promote", "b", wait).Expect(t, exitcode.Failed, "stderr: "+c.says,
				"stderr: shimctl status")
		})
	}
}

func TestPromote_RequiresDataNode(t *testing.T) {
	c := &FakeNode{OnStatus: Always(Paired())}
	s := []string{Serve(t, c)}
	shimctl.Invoke(t, s, "", "promote", "x").Expect(t, exitcode.Usage,
		`stderr: there is no node "x": this cluster's data nodes are a and b`)
	shimctl.Invoke(t, s, "", "promote", "w").Expect(t, exitcode.Usage, "stderr: w is the witness")
	shimctl.Invoke(t, s, "", "node", "replace", "w").Expect(t, exitcode.Usage,
		"stderr: w is the witness: shimctl witness replace")
	shimctl.Invoke(t, s, "promote x\n", "promote", "x", "--force").Expect(t, exitcode.Usage,
		`stderr: there is no node "x"`)
	if p := c.Promotions(); len(p) != 0 {
		t.Errorf("asked for %v", p)
	}
}

// orphan is node b's control service after a was lost.
func orphan(p *proto.PreviewForceResponse) *FakeNode {
	return &FakeNode{OnStatus: Always(Orphaned()),
		OnPreviewForce: func(r *proto.PreviewForceRequest) (*proto.PreviewForceResponse, error) {
			if r.Node != "b" {
				return nil, status.Errorf(codes.InvalidArgument, "preview of %q asked of b", r.Node)
			}
			return p, nil
		}}
}

func losing() *proto.PreviewForceResponse {
	return &proto.PreviewForceResponse{Possible: true, LossKnown: true, LossBytes: 1_258_291,
		LossMs: 3400, PrimarySilentMs: 754_000, Confirm: "token-1"}
}

func TestForcePromote_ShowsLossAndConfirms(t *testing.T) {
	c := orphan(losing())
	r := shimctl.Invoke(t, []string{Serve(t, c)}, "promote b\n", "promote", "b", "--force")
	r.Expect(t, exitcode.OK, "1.2 MiB of WAL (1258291 bytes), the last 3.4 s of writes",
		"last seen 12 min 34 s ago", "First power off a",
		"To continue, type: promote b", "b is now the primary")
	p := c.Promotions()
	if len(p) != 1 || !p[0].Force || p[0].Confirm != "token-1" || p[0].Node != "b" {
		t.Errorf("asked for %v", p)
	}
	if strings.Index(r.Stdout, "1.2 MiB") > strings.Index(r.Stdout, "type: promote b") {
		t.Error("the loss is shown after the question")
	}
}

func TestForcePromote_RequiresExactPhrase(t *testing.T) {
	for name, stdin := range map[string]string{
		"nothing": "", "yes": "yes\n", "another node": "promote a\n", "capitals": "Promote B\n",
		"empty line": "\npromote b\n",
		"more":       "promote b now\n", "endless": strings.Repeat("promote b ", 1000),
	} {
		t.Run(name, func(t *testing.T) {
			c := orphan(losing())
			shimctl.Invoke(t, []string{Serve(t, c)}, stdin, "promote", "b", "--force").Expect(t, exitcode.Failed,
				"stderr: nothing has changed")
			if p := c.Promotions(); len(p) != 0 {
				t.Errorf("asked for %v", p)
			}
		})
	}
}

func TestForcePromote_OnTerminal(t *testing.T) {
	for answer, code := range map[string]int{"promote b": exitcode.OK, "no": exitcode.Failed} {
		t.Run(answer, func(t *testing.T) {
			c := orphan(losing())
			term := OpenTerminal(t)
			var errs SyncBuffer
			done := make(chan int, 1)
			go func() {
				done <- shimctl.Run(t.Context(), WithSockets([]string{Serve(t, c)}, []string{"promote", "b", "--force"}),
					term.TTY, term.TTY, &errs)
			}()
			testenv.Until(t, "the question",
				func() bool { return strings.Contains(term.Shown(), "To continue, type: promote b") })
			term.Enter(t, answer)
			select {
			case got := <-done:
				if got != code || (len(c.Promotions()) == 1) != (code == exitcode.OK) {
					t.Errorf("exit code %d, asked for %v; %s", got, c.Promotions(), errs.String())
				}
			case <-time.After(10 * time.Second):
				t.Fatal("does not return")
			}
		})
	}
}

func TestForcePromote_InterruptAtPromptChangesNothing(t *testing.T) {
	c := orphan(losing())
	term := OpenTerminal(t)
	ctx, cancel := context.WithCancel(t.Context())
	var errs SyncBuffer
	done := make(chan int, 1)
	path := Serve(t, c)
	go func() {
		done <- shimctl.Run(ctx, WithSockets([]string{path}, []string{"promote", "b", "--force"}), term.TTY, term.TTY, &errs)
	}()
	testenv.Until(t, "the question", func() bool { return strings.Contains(term.Shown(), "To continue") })
	cancel()
	if code := <-done; code != exitcode.Failed || !strings.Contains(errs.String(), "nothing has changed") ||
		len(c.Promotions()) != 0 {
		t.Errorf("exit code %d, asked for %v; %s", code, c.Promotions(), errs.String())
	}
	term.Enter(t, "") // unblocks the pending read
}

func TestForcePromote_ConnectsToTarget(t *testing.T) {
	c := orphan(losing())
	other := Serve(t, &FakeNode{OnStatus: Always(Paired())})
	shimctl.Invoke(t, []string{other}, "promote b\n", "promote", "b", "--force").Expect(t, exitcode.Failed,
		"stderr: this is a: a forced promotion must run on b itself")
	shimctl.Invoke(t, []string{other, Serve(t, c)}, "promote b\n", "promote", "b", "--force").Expect(t, exitcode.OK)
	if len(c.Promotions()) != 1 {
		t.Errorf("asked for %v", c.Promotions())
	}
}

func TestForcePromote_Refused(t *testing.T) {
	c := orphan(&proto.PreviewForceResponse{Reason: "a still answers: use shimctl promote b"})
	r := shimctl.Invoke(t, []string{Serve(t, c)}, "promote b\n", "promote", "b", "--force")
	r.Expect(t, exitcode.Unsafe, "stderr: a still answers: use shimctl promote b")
	if strings.Contains(r.Stdout, "type:") {
		t.Error("asked for a confirmation of what can't be done")
	}
}

func TestRenderPreview_UnknownLoss(t *testing.T) {
	for name, c := range map[string]struct {
		p    *proto.PreviewForceResponse
		want []string
	}{
		"not known": {&proto.PreviewForceResponse{Possible: true}, []string{"Lost: UNKNOWN", "has not been seen"}},
		"nothing": {&proto.PreviewForceResponse{Possible: true, LossKnown: true, PrimarySilentMs: 2500},
			[]string{"Lost: no known writes", "2.5 s ago", "after that would be lost"}},
		"no time": {&proto.PreviewForceResponse{Possible: true, LossKnown: true, LossBytes: 100},
			[]string{"100 B of WAL (100 bytes) that a is known to have written"}},
		"note": {&proto.PreviewForceResponse{Possible: true, Reason: "b was cloned an hour ago"},
			[]string{"Note: b was cloned an hour ago"}},
	} {
		t.Run(name, func(t *testing.T) {
			text := renderPreview(Orphaned(), "b", c.p)
			for _, want := range append(c.want, "First power off a") {
				if !strings.Contains(text, want) {
					t.Errorf("no %q in:\n%s", want, text)
				}
			}
		})
	}
}

func TestRenderPreview_ShowsNewestWrite(t *testing.T) {
	p := &proto.PreviewForceResponse{Possible: true, PrimarySilentMs: -1}
	if text := renderPreview(&proto.StatusResponse{Primary: "a"}, "b", p); strings.Contains(text, "newest write") {
		t.Errorf("not known, yet named:\n%s", text)
	}
	p.NewestUnixMilli = time.Now().Add(-90 * time.Second).UnixMilli()
	if text := renderPreview(&proto.StatusResponse{Primary: "a"}, "b", p); !strings.Contains(text, "newest write on b") ||
		!strings.Contains(text, render.Millis(90_000)) {
		t.Errorf("age of the newest write is missing:\n%s", text)
	}
}
