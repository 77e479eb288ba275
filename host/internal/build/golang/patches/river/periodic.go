//go:build ignore

package river

import (
	"cmp"
	"encoding/json"
	"reflect"

	"github.com/guesthand/guesthand/host/internal/build/golang/queueing"
)

var (
	// undeclared has the periodic jobs from before the first client's start. Their constructors may not work earlier.
	undeclared []*PeriodicJob
	hasStarted bool
)

func NewPeriodicJob(schedule PeriodicSchedule, constructor PeriodicJobConstructor, opts *PeriodicJobOpts) *PeriodicJob {
	job := originalNewPeriodicJob(schedule, constructor, opts)
	undeclared = append(undeclared, job)
	if hasStarted {
		declarePeriodicJobs()
	}
	return job
}

func declarePeriodicJobs() {
	hasStarted = true
	jobs := undeclared
	undeclared = nil
	for _, job := range jobs {
		describePeriodic(job).Declare()
	}
}

// describePeriodic calls the job's constructor once, because only its result names the job.
func describePeriodic(job *PeriodicJob) (p queueing.Periodic) {
	defer func() {
		if recover() != nil {
			p.Note = "the job's constructor has panicked"
		}
	}()
	if job.opts != nil {
		if id := reflect.ValueOf(*job.opts).FieldByName("ID"); id.IsValid() { // older versions of River lack this field
			p.Name = id.String()
		}
		if job.opts.RunOnStart {
			p.Note = "River also runs it at each start; a schedule does not"
		}
	}
	p.Times = queueing.TimesOf(job.scheduleFunc)
	args, opts := job.constructorFunc()
	if args == nil {
		return p
	}
	p.Job = args.Kind()
	if opts != nil {
		p.Queue = opts.Queue
	}
	if with, ok := args.(JobArgsWithInsertOpts); ok {
		p.Queue = cmp.Or(p.Queue, with.InsertOpts().Queue)
	}
	p.Queue = cmp.Or(p.Queue, QueueDefault)
	var err error
	if p.Payload, err = json.Marshal(args); err != nil {
		p.Note = "the job's arguments cannot be encoded"
	}
	return p
}
