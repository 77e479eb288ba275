package report

import (
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestText(t *testing.T) {
	r := &Report{}
	if got := r.Text("shop"); got != "" {
		t.Errorf("an empty report has the text %q", got)
	}
	for _, job := range []string{"mail", "chart", "mail"} {
		r.AddJob(Job{Name: job, Queue: "q", Where: "tasks.py"})
		r.AddObstacle(Obstacle{What: "it needs numpy", Remedy: "use math", Where: "a.py:3", Jobs: []string{job}})
	}
	r.Suggest("queues.q", `handler = "$JOB"`)
	r.Suggest(Handler, `memory = "1MiB"`, "sql = true")
	r.Suggest("", `plugins = "."`)
	r.SetLimits([]string{`memory = "2MiB"`})
	const want = `jobs (2):
  mail, queue q (tasks.py)
  chart, queue q (tasks.py)

obstacles (1):
  a.py:3: it needs numpy
    affects: mail, chart
    remedy: use math

a configuration to start from, with the limits that the module needs:

plugins = "."

[handlers."my.shop"]
memory = "2MiB"
sql = true

[queues.q]
handler = "my.shop"

`
	if got := r.Text("my.shop"); got != want || r.Err() != nil {
		t.Errorf("Err() = %v, Text() =\n%s\nwant no error, and\n%s", r.Err(), got, want)
	}
	r.AddObstacle(Obstacle{What: "it needs numpy", Where: "a.py:3", Fatal: true})
	if r.Err() == nil {
		t.Error("Err() = nil after a fatal obstacle")
	}
}

func TestHeadings(t *testing.T) {
	var onlyLimits, onlyTables Report
	onlyLimits.SetLimits([]string{"memory = 1"})
	onlyTables.Suggest(Handler+".config", "A = 1", "A= 2", "B = 3")
	for r, want := range map[*Report]string{
		&onlyLimits: "the module needs these limits in the configuration:\n\n[handlers.h]\nmemory = 1\n\n",
		&onlyTables: "a configuration to start from:\n\n[handlers.h.config]\nA = 1\nB = 3\n\n",
	} {
		if got := r.Text("h"); got != want {
			t.Errorf("Text() = %q, want %q", got, want)
		}
	}
}

func TestMerge(t *testing.T) {
	var r, other Report
	r.AddJob(Job{Name: "a"})
	r.AddObstacle(Obstacle{What: "x", Fatal: true})
	r.Suggest("t", "k = 1")
	other.AddJob(Job{Name: "a"})
	other.AddJob(Job{Name: "b"})
	other.AddObstacle(Obstacle{What: "x", Jobs: []string{"b"}})
	other.AddObstacle(Obstacle{What: "x", Where: "f:1"})
	other.AddObstacle(Obstacle{What: "y"})
	other.Suggest("t", "k = 2", "l = 3")
	r.Merge(other)
	const want = "jobs (2):\n  a\n  b\n\nobstacles (3):\n  x\n    affects: the whole build\n  f:1: x\n  y\n\n" +
		"a configuration to start from:\n\n[t]\nk = 1\nl = 3\n\n"
	if got := r.Text("h"); got != want {
		t.Errorf("Text() after Merge = %q, want %q", got, want)
	}
	if err := r.Err(); err == nil || err.Error() != "the module cannot be built: x" {
		t.Errorf("Err() = %v, want the fatal obstacle x", err)
	}
}

func TestObstacleKeepsItsOwnJobs(t *testing.T) {
	var r Report
	jobs := []string{"a"}
	r.AddObstacle(Obstacle{What: "x", Jobs: jobs})
	jobs[0] = "changed"
	if got := r.Obstacles[0].Jobs[0]; got != "a" {
		t.Errorf("after the caller has changed its slice, the obstacle affects %q, want a", got)
	}
}
