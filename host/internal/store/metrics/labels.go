package metrics

import "sync"

// This file bounds the values of the labels job and handler, and with them the number of series.

// MaxJobs is how many jobs have series of their own.
const MaxJobs = 500

// Other is the label of all further jobs. No job can have this name, nor that of a plan's label.
const Other = "other:jobs"

// labels gives each job the value of its labels.
type labels struct {
	// planOf returns the plan of a job's handler, or "". It may be nil.
	planOf func(job string) string

	known sync.Map // the label of each job that has been counted
	// naming is held while a job gets its label. own has the jobs that count against MaxJobs, because their series never end.
	naming sync.Mutex
	own    map[string]bool
}

// of returns a job's label. If the job has none yet, it gets one.
func (l *labels) of(job string) string {
	if label, ok := l.known.Load(job); ok {
		return label.(string)
	}
	l.naming.Lock()
	defer l.naming.Unlock()
	label := l.choose(job)
	l.known.Store(job, label)
	return label
}

// choose returns the label for a job. The caller holds naming.
func (l *labels) choose(job string) string {
	if job == Unknown || job == Other {
		return job
	}
	if l.planOf != nil {
		if plan := l.planOf(job); plan != "" {
			return planLabel(plan)
		}
	}
	if !l.own[job] && len(l.own) == MaxJobs {
		return Other
	}
	if l.own == nil {
		l.own = map[string]bool{}
	}
	l.own[job] = true
	return job
}

func planLabel(plan string) string { return "plan:" + plan }

func (l *labels) names(job string) bool {
	l.naming.Lock()
	defer l.naming.Unlock()
	return l.own[job]
}

// Names reports whether a job has series of its own.
func (m *Metrics) Names(job string) bool { return m.labels.names(job) }

// SumByPlan makes the handlers of a plan share their series. Call it before anything is counted.
func (m *Metrics) SumByPlan(planOf func(job string) string) { m.labels.planOf = planOf }

// Replaced must be called when a job has a new handler, which may have another plan than the one before.
func (m *Metrics) Replaced(job string) {
	l := m.labels
	l.naming.Lock()
	defer l.naming.Unlock()
	was, ok := l.known.Load(job)
	if !ok || was == l.choose(job) {
		return
	}
	l.known.Delete(job)
	m.queues.Range(func(q, _ any) bool {
		q.(*Queue).jobs.Delete(job)
		return true
	})
}
