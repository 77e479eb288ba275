package drivers

import (
	"context"
	"time"
)

// TaskResult is a task's state as Celery's clients read it.
type TaskResult struct {
	Key   string        // has TaskResultPrefix, before the task's id
	Value string        // in the format of Celery's result backends
	Keep  time.Duration // 0: without limit
}

// TaskResultPrefix stands before a task's id in the key of its result. An application may put its own prefix before it.
const TaskResultPrefix = "celery-task-meta-"

// ResultStore is a Driver that can be Celery's result backend.
type ResultStore interface {
	// StoreResults stores results, and wakes the clients that wait for them. A stored success stays as it is, so a
	// call can be repeated. It refuses a key that is not a result's with ErrInvalid. Calls may be concurrent.
	StoreResults(ctx context.Context, results []TaskResult) error
}
