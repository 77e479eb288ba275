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
	// IfWaiting stores the result only if the task has neither begun nor ended.
	IfWaiting bool
}

// TaskResultPrefix stands before a task's id in the key of its result. An application may put its own prefix before it.
const TaskResultPrefix = "celery-task-meta-"

// ResultStore is a Driver that can be Celery's result backend.
type ResultStore interface {
	// StoreResults stores results, and wakes the clients that wait for them. A stored success stays as it is, so a
	// call can be repeated. It refuses a key that is not a result's with ErrInvalid. Calls may be concurrent.
	StoreResults(ctx context.Context, results []TaskResult) error
}

// ChordPrefix stands before a group's id in the keys of a chord. An application may put its own prefix before it.
const ChordPrefix = "celery-taskset-meta-"

// ChordPart is the end of one of the tasks that a chord waits for.
type ChordPart struct {
	Key       string // has ChordPrefix, before the group's id
	TaskID    string
	Index     *int          // the task's place in the group, if it has one
	Entry     string        // the task's state and result, in the format of Celery's backend
	Unordered bool          // the chord's body gets the results in the order of their arrival
	Keep      time.Duration // 0: without limit
}

// ChordCounter is a ResultStore that counts chords together with Celery's workers.
type ChordCounter interface {
	// CountChordPart counts a task, once however often it is called. If the task is the chord's last one, it calls complete with
	// the group as the producer saved it, or "", and all entries. A repeated call does that again until complete has succeeded.
	CountChordPart(ctx context.Context, p ChordPart, complete func(group string, entries []string) error) error
}

// TaskControl is a Queue that takes part in the remote control of Celery's workers. It does so only if it has Celery's format.
// Calls may be concurrent.
type TaskControl interface {
	// Revoked reports whether a producer has revoked a delivery's task.
	Revoked(*Delivery) bool
	// OnRevoke sets the function that gets each later revocation, when Revoked already knows of it.
	OnRevoke(func(Revocation))
	// CheckSend returns an error if Celery's workers could take a message that only a host can handle.
	CheckSend(*Message) error
}

// Revocation is a producer's command not to run some tasks.
type Revocation struct {
	IDs       []string             // of the tasks; none if they are selected by their stamps
	Selects   func(*Delivery) bool // reports whether the command is for a delivery's task
	Terminate bool                 // it is also for tasks that are running
}
