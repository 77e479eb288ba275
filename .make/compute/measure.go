package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A round repeats a job for about roundTime. A runner gets no more rounds of a job after jobTime.
const roundTime, jobTime = 20 * time.Millisecond, time.Second

// runner is a process that answers each line "JOB COUNT KEY" with a checksum, or with "failed: " and the reason.
type runner struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

var errFailed = errors.New("the job failed")

// start returns when the runner has loaded its module.
func start(line []string) (*runner, error) {
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stderr = os.Stderr
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1") // idle threads that look for work would count
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return nil, err
	}
	r := &runner{cmd, in, bufio.NewReader(out)}
	if _, _, err := r.ask(allJobs[0], 0, "-"); err != nil {
		return nil, errors.Join(err, r.stop())
	}
	return r, nil
}

func (r *runner) stop() error { return errors.Join(r.in.Close(), r.cmd.Wait()) }

// used returns the CPU time of the process.
func (r *runner) used() (time.Duration, error) {
	var t unix.Timespec
	err := unix.ClockGettime(int32(^r.cmd.Process.Pid<<3|2), &t) // the clock that clock_getcpuclockid returns
	return time.Duration(t.Nano()), err
}

func (r *runner) ask(job string, count int, key string) (sum string, took time.Duration, err error) {
	before, beforeErr := r.used()
	_, writeErr := fmt.Fprintln(r.in, job, count, key)
	sum, readErr := r.out.ReadString('\n')
	time.Sleep(5 * time.Millisecond) // the clock of a process lags by up to a tick until that process waits
	after, afterErr := r.used()
	err = errors.Join(beforeErr, writeErr, readErr, afterErr)
	sum = strings.TrimSpace(sum)
	if why, failed := strings.CutPrefix(sum, "failed: "); failed {
		err = fmt.Errorf("%w: %s", errFailed, why)
	}
	if err != nil {
		return "", 0, fmt.Errorf("%s: %w", r.cmd, err)
	}
	return sum, after - before, nil
}

// rounds holds the microseconds that one job took in each round. It is empty for a runner that cannot do the job: the
// last release may lack a library, and Node lacks the host's functions.
type rounds []float64

func (r rounds) median() float64 {
	if len(r) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(r))[(len(r)-1)/2]
}

// over returns the median of the ratios within each round. The speed of a shared machine changes from round to round.
func (r rounds) over(other rounds) float64 {
	var ratios rounds
	for i := range min(len(r), len(other)) {
		ratios = append(ratios, r[i]/other[i])
	}
	return ratios.median()
}

// measure lets the runners do a job in turns.
func measure(runners [ways]*runner, job, key string) (all [ways]rounds, err error) {
	var spent [ways]time.Duration
	var want string
	for range maxRounds {
		for way, r := range runners {
			if r == nil || spent[way] > jobTime {
				continue
			}
			count := 1
			if len(all[way]) > 0 {
				count += int(float64(roundTime.Microseconds()) / slices.Min(all[way]))
			}
			sum, took, err := r.ask(job, count, key)
			want = cmp.Or(want, sum)
			switch {
			case errors.Is(err, errFailed) && (way == released || way == onNode):
				log.Printf("%s is left out: %v", job, err)
				runners[way], all[way] = nil, nil
				continue
			case err != nil:
				return all, err
			case sum != want:
				return all, fmt.Errorf("%s gives %.100s, and the working tree %.100s", r.cmd, sum, want)
			}
			spent[way] += took
			all[way] = append(all[way], took.Seconds()*1e6/float64(count))
		}
	}
	return all, nil
}
