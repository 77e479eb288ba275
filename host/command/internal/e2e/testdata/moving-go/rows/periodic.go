package main

import (
	"os"
	"time"

	"github.com/hibiken/asynq"
	"github.com/riverqueue/river"
)

var isPeriodic = os.Getenv("PERIODIC") != ""

func riverPeriodicJobs() []*river.PeriodicJob {
	if !isPeriodic {
		return nil
	}
	return []*river.PeriodicJob{river.NewPeriodicJob(river.PeriodicInterval(time.Second), func() (river.JobArgs, *river.InsertOpts) {
		return Unique{Name: "tick"}, &river.InsertOpts{Queue: "followups"}
	}, nil)}
}

func startAsynqScheduler(redis asynq.RedisConnOpt) {
	if isPeriodic {
		scheduler := asynq.NewScheduler(redis, nil)
		must(scheduler.Register("@every 1s", asynq.NewTask("unique:tick", []byte(`{"Name":"tick"}`)), asynq.Queue("followups")))
		must(0, scheduler.Start())
	}
}
