package embeddeddriver_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

// The tests start child processes as workers and kill them. These variables tell a child its part and its store.
const (
	childPart = "GUESTHAND_TEST_CHILD"
	childDir  = "GUESTHAND_TEST_DIR"
)

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	p, ok := children[os.Getenv(childPart)]
	if !ok {
		servertest.Parallel(10)
		os.Exit(tests.Run())
	}
	if err := child(p); err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
	select {} // until the process is killed
}

// part is what a child does until it is killed.
type part func(ctx context.Context, d *embeddeddriver.Driver, q drivers.Queue) error

var children = map[string]part{
	"killer": killer, "holder": holder, "failer": failer, "keeper": keeper,
}

func child(p part) error {
	ctx := context.Background()
	d, err := embeddeddriver.Open(ctx, embeddeddriver.Options{Dir: os.Getenv(childDir)})
	if err != nil {
		return err
	}
	q, err := d.OpenQueue(ctx, killedOptions)
	if err != nil {
		return err
	}
	return p(ctx, d, q)
}

func queueOptions() drivers.QueueOptions {
	return drivers.QueueOptions{Name: "q", Create: true, Lease: time.Hour}
}

// killedOptions are for a store on which a child is killed. Its messages may only come back after their lease.
var killedOptions = drivers.QueueOptions{Name: "q", Create: true, Lease: queuetest.ShortLease}

// killer acknowledges all messages except for the one that kills it.
func killer(ctx context.Context, _ *embeddeddriver.Driver, q drivers.Queue) error {
	for {
		ds, err := q.Receive(ctx, 64)
		if err != nil {
			return err
		}
		var ss []drivers.Settlement
		for _, d := range ds {
			q.(drivers.StartRecorder).RecordStart(d)
			if d.ID != "killer" {
				ss = append(ss, drivers.Settlement{Delivery: d, Verdict: drivers.Ack})
				continue
			}
			go fmt.Println("killer", d.Carry.Stalls, d.Stalled, d.Held)
		}
		for _, err := range q.Settle(ctx, ss) {
			if err != nil {
				return err
			}
		}
	}
}

// holder receives all messages and starts every second one.
func holder(ctx context.Context, _ *embeddeddriver.Driver, q drivers.Queue) error {
	for n := 0; n < inFlight; {
		ds, err := q.Receive(ctx, inFlight-n)
		if err != nil {
			return err
		}
		for _, d := range ds {
			i, err := strconv.Atoi(d.ID)
			if err != nil {
				return err
			}
			if i%2 == 0 {
				q.(drivers.StartRecorder).RecordStart(d)
			}
		}
		n += len(ds)
	}
	fmt.Println("holding")
	return nil
}

// failer records a failure of each message. It is killed before the server has stored the deliveries.
func failer(ctx context.Context, _ *embeddeddriver.Driver, q drivers.Queue) error {
	var ss []drivers.Settlement
	for len(ss) < 64 { // all first, or one that was put back could come again and fail twice
		ds, err := q.Receive(ctx, 64-len(ss))
		if err != nil {
			return err
		}
		for _, d := range ds {
			q.(drivers.StartRecorder).RecordStart(d)
			c := d.Carry
			c.Failures++
			ss = append(ss, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: c})
		}
	}
	for _, err := range q.Settle(ctx, ss) {
		if err != nil {
			return err
		}
	}
	fmt.Println("failed")
	return nil
}

const inFlight = 1000

// process is a running child process.
type process struct {
	cmd *exec.Cmd
	out *bufio.Scanner
}

func start(t *testing.T, part, dir string) *process {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(exe)
	cmd.Env = append(os.Environ(), childPart+"="+part, childDir+"="+dir)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &process{cmd: cmd, out: bufio.NewScanner(out)}
	t.Cleanup(p.kill)
	return p
}

// says waits for the next line of the child's output.
func (p *process) says(t *testing.T) string {
	t.Helper()
	if !p.out.Scan() {
		t.Fatalf("the child said nothing: %v", p.out.Err())
	}
	if line := p.out.Text(); !strings.HasPrefix(line, "error") {
		return line
	}
	t.Fatal(p.out.Text())
	return ""
}

func (p *process) kill() {
	if p.cmd.ProcessState != nil {
		return
	}
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait() // an error, because the process was killed
}

// The steps of most tests.
var (
	closeAll = queuetest.Close
	send     = queuetest.Send
	receive  = queuetest.Take
	settle   = queuetest.SettleAll
)

func openStore(t *testing.T, dir string) (*embeddeddriver.Driver, drivers.Queue) {
	t.Helper()
	return openStoreWith(t, dir, queueOptions())
}

func openStoreWith(t *testing.T, dir string, o drivers.QueueOptions) (*embeddeddriver.Driver, drivers.Queue) {
	t.Helper()
	d, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeAll(t, d) })
	q, err := d.OpenQueue(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return d, q
}

// TestKillerCountsUp: a killed server under load forgets its last deliveries. The journal does not.
func TestKillerCountsUp(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d, q := openStoreWith(t, dir, killedOptions)
	ms := make([]drivers.Message, 4000)
	for i := range ms {
		ms[i] = drivers.Message{Job: "job", Payload: []byte("load")}
	}
	ms[20].ID = "killer"
	send(t, q, ms...)
	closeAll(t, d)
	for stalls := range 5 {
		p := start(t, "killer", dir)
		want := fmt.Sprintf("killer %d %d false", stalls, min(stalls, 1))
		if got := p.says(t); got != want {
			t.Errorf("start %d: the child says %q, want %q", stalls+1, got, want)
		}
		p.kill()
	}
	_, q = openStoreWith(t, dir, killedOptions)
	for {
		m := receive(t, q, 1)[0]
		if m.ID == "killer" {
			if m.Carry.Stalls != 5 || m.Stalled != 1 || m.Carry.Failures != 0 || m.Held {
				t.Errorf("carry %+v, stalled %d, held %t", m.Carry, m.Stalled, m.Held)
			}
			return
		}
		settle(t, q, drivers.Ack, m)
	}
}

// TestKillInFlight: all messages come again. Started ones have a stall, the others have none.
func TestKillInFlight(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d, q := openStoreWith(t, dir, killedOptions)
	ms := make([]drivers.Message, inFlight)
	for i := range ms {
		ms[i] = drivers.Message{ID: strconv.Itoa(i), Job: "job", Payload: []byte("x")}
	}
	send(t, q, ms...)
	closeAll(t, d)

	p := start(t, "holder", dir)
	if got := p.says(t); got != "holding" {
		t.Fatal(got)
	}
	p.kill()

	_, q = openStoreWith(t, dir, killedOptions)
	seen := map[string]bool{}
	for range inFlight {
		m := receive(t, q, 1)[0] // one at a time, so that no lease ends while its message waits here
		i, err := strconv.Atoi(m.ID)
		if err != nil || seen[m.ID] {
			t.Fatalf("message %q, %v", m.ID, err)
		}
		seen[m.ID] = true
		want := 1 - i%2
		if m.Carry.Stalls != want || m.Stalled != want || m.Held {
			t.Errorf("message %d: stalls %d, stalled %d, held %t, want %d", i, m.Carry.Stalls, m.Stalled, m.Held, want)
		}
		settle(t, q, drivers.Ack, m)
	}
	if c, err := q.Counts(t.Context()); err != nil || c != (drivers.Counts{}) {
		t.Errorf("counts %+v, %v", c, err)
	}
}

// TestKillAfterFailures: a recorded failure is kept although the server has forgotten the delivery, and does not
// count as a stall, too.
func TestKillAfterFailures(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d, q := openStoreWith(t, dir, killedOptions)
	ms := make([]drivers.Message, 64)
	for i := range ms {
		ms[i] = drivers.Message{ID: strconv.Itoa(i), Job: "job"}
	}
	send(t, q, ms...)
	closeAll(t, d)
	for failures := 1; failures <= 3; failures++ {
		p := start(t, "failer", dir)
		if got := p.says(t); got != "failed" {
			t.Fatal(got)
		}
		p.kill()
		d, q := openStoreWith(t, dir, killedOptions)
		ds := receive(t, q, len(ms))
		for _, m := range ds {
			if m.Carry.Failures != failures || m.Carry.Stalls != 0 || m.Stalled != 0 {
				t.Errorf("message %s: %+v, stalled %d, want %d failures", m.ID, m.Carry.Tally, m.Stalled, failures)
			}
		}
		settle(t, q, drivers.Requeue, ds...)
		closeAll(t, d)
	}
}
