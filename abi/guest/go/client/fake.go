package client

import (
	"sync"
	"time"
)

// Fake is a Client for the application's tests. It records calls, and needs neither a host nor a database. SendTx
// records its message at once, even if the transaction is rolled back later.
type Fake struct {
	*Client
	host *fakeHost
}

// Recorded is a message that a Fake has taken.
type Recorded struct {
	Queue, Job, ID, Key string
	Payload             []byte
	Priority            Priority
	NotBefore           time.Time // zero without a delay
	Headers             map[string]string
	Cohort              string // the id of its cohort, if it is a member
	State               string // waiting, succeeded, dead or cancelled

	ticket  string
	outcome wireResult
}

// RecordedSignal is a signal that a Fake has taken.
type RecordedSignal struct {
	Queue, Name string
	Payload     []byte
}

// fakeHost answers a Client's requests from memory.
type fakeHost struct {
	mu       sync.Mutex
	messages []*Recorded
	signals  []RecordedSignal
	cohorts  map[string]*fakeCohort
	handlers map[string]func(Recorded) (any, error)
}

// NewFake returns a Fake without messages. Give its Client to the code under test.
func NewFake() *Fake {
	host := &fakeHost{cohorts: map[string]*fakeCohort{}, handlers: map[string]func(Recorded) (any, error){}}
	c := &Client{options: Options{NoAutoKeys: true, RetryFor: -1}.withDefaults(), urls: []string{"http://fake.invalid"}}
	c.http.Transport = host
	return &Fake{c, host}
}

// Handle makes later messages of a job end at once, with the handler's result or as dead letters with its error. Messages of
// other jobs keep waiting. The handler must not call the Fake.
func (f *Fake) Handle(job string, handler func(Recorded) (result any, err error)) {
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	f.host.handlers[job] = handler
}

// Messages returns the messages so far, oldest first and without duplicates.
func (f *Fake) Messages() []Recorded {
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	all := make([]Recorded, len(f.host.messages))
	for i, m := range f.host.messages {
		all[i] = *m
	}
	return all
}

// Signals returns the signals so far, oldest first.
func (f *Fake) Signals() []RecordedSignal {
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	return append([]RecordedSignal(nil), f.host.signals...)
}
