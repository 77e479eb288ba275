package queuetest

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// workerEnv is the environment variable with the server's address for the other process of KilledWorker.
const workerEnv = "GUESTHAND_TEST_WORKER"

// WorkerProcess is the other process of KilledWorker, for a test named TestWorkerProcess. It fails some messages
// and keeps others, whose leases it renews, until it is killed. open opens the queue.
func WorkerProcess(t *testing.T, open func(url string) drivers.Queue) {
	url := os.Getenv(workerEnv)
	if url == "" {
		t.Skip("does not apply: the second process of TestKilledWorker, which starts it")
	}
	q := open(url)
	ds := Take(t, q, 10)
	for _, d := range ds[:5] {
		d.Carry.Failures++
	}
	SettleAll(t, q, drivers.Requeue, ds[:5]...)
	fmt.Println("\nholding 5")
	for {
		time.Sleep(q.Info().Lease / 6)
		for _, err := range q.Renew(t.Context(), ds[5:]) {
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}

// KilledWorker starts a second worker process on a queue and kills it. Within one lease q must get the messages
// that the process had, with the counts that both have recorded.
func KilledWorker(t *testing.T, url string, q drivers.Queue) {
	if testing.Short() {
		t.Skip("starts a process")
	}
	want := map[string]drivers.Tally{}
	var sent []string
	for i := range 20 {
		id := fmt.Sprintf("m%02d", i)
		sent = append(sent, id)
		switch {
		case i < 5:
			want[id] = drivers.Tally{Failures: 1}
		case i < 10:
			want[id] = drivers.Tally{Stalls: 1}
		default:
			want[id] = drivers.Tally{}
		}
	}
	SendIDs(t, q, sent...)
	kill := startWorker(t, url)
	check := func(ds []*drivers.Delivery) {
		t.Helper()
		for _, d := range ds {
			if tally, ok := want[d.ID]; !ok || d.Carry.Tally != tally {
				t.Errorf("%s came with %+v, want %+v (%t)", d.ID, d.Carry.Tally, tally, ok)
			}
			delete(want, d.ID)
		}
		SettleAll(t, q, drivers.Ack, ds...)
	}
	check(Take(t, q, 15))
	lease := q.Info().Lease
	Nothing(t, q, lease+lease/3) // the other process renews its leases
	kill()
	killed := time.Now()
	check(Take(t, q, 5))
	if took := time.Since(killed); took > 10*lease {
		t.Errorf("handed over after %s, the lease is %s", took, lease)
	} else {
		t.Logf("handed over %s after the kill, lease %s", took, lease)
	}
	if len(want) != 0 {
		t.Errorf("missing: %v", want)
	}
	HasCounts(t, q, drivers.Counts{})
}

// startWorker starts the other process and returns when that has received its messages.
func startWorker(t *testing.T, url string) (kill func()) {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(exe, "-test.run=^TestWorkerProcess$", "-test.timeout=5m")
	cmd.Env = append(os.Environ(), workerEnv+"="+url)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	dead := false
	kill = func() {
		if !dead {
			dead = true
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // a signal ends the process, so an error is expected
		}
	}
	t.Cleanup(kill)
	var said []string
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "holding") {
			return kill
		}
		said = append(said, lines.Text())
	}
	t.Fatalf("the worker process ended: %s", strings.Join(said, "\n"))
	return nil
}
