package send

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

var (
	// openCohort is message_send for the closing message of a new cohort. Its answer is the cohort's id.
	openCohort = &capability.Op{Name: "cohort_open", Effect: capability.Deferred}
	// listMembers has the target `ID FROM` or `ID FROM STATE`.
	listMembers = &capability.Op{Name: "cohort_members", Effect: capability.Reads, Noted: capability.TargetAsText}
)

// enrol prepares a message that opens or joins a cohort. It returns the id of a new cohort.
func (s *session) enrol(op *capability.Op, m *capability.Send) (id []byte, err error) {
	joins := m.Message.Headers[abi.HeaderCohort]
	switch {
	case op != openCohort && joins == nil:
		return nil, nil
	case joins != nil && (len(joins) > 1 || !cohort.ValidID(joins[0])):
		return nil, fmt.Errorf("%w: %.40q is not the id of a cohort", capability.ErrMalformed, strings.Join(joins, " "))
	case m.Message.Key != "":
		return nil, fmt.Errorf("%w: %w", capability.ErrMalformed, cohort.ErrKey)
	case s.inBackground():
		return nil, fmt.Errorf("%w: background work cannot use cohorts; do it in the run of a message", capability.ErrNotGranted)
	case op != openCohort:
		return nil, nil
	}
	settings, err := takeSettings(m.Message.Headers)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", capability.ErrMalformed, err)
	}
	if s.cohorts == 0 {
		s.identity = cohort.ID(s.run.Identity(abi.HeaderCohortMember)...)
	}
	s.cohorts++
	name := cohort.ID(s.identity, strconv.Itoa(s.cohorts))
	return []byte(name), cohort.MarkClosing(&m.Message, name, settings)
}

// takeSettings removes the lines that describe a cohort from the headers of its closing message.
func takeSettings(h drivers.Header) (c cohort.Settings, err error) {
	take := func(name string) string {
		value, _ := h.Get(name)
		h.Del(name)
		return value
	}
	c.Name = take("Cohort-Name")
	if text := take("Cohort-Timeout"); text != "" {
		var ok bool
		if c.Timeout, ok = parseDelay(text); !ok {
			return c, errors.New("a cohort's timeout is positive and at most 365 days")
		}
	}
	if text := take("Cohort-Hold"); text != "" {
		if c.Hold, err = strconv.ParseBool(text); err != nil {
			return c, errors.New("the line Cohort-Hold is true or false")
		}
	}
	return c, c.Validate()
}

// Question is the target of listMembers.
type Question struct {
	id string
	cohort.Filter
}

// AskedMembers reads such a target. It needs no grant, but a message can only read the cohort that it closes or belongs to.
func AskedMembers(target string, header func(name string) (string, bool)) (q Question, err error) {
	var from string
	q.id, from, _ = strings.Cut(target, " ")
	from, q.State, _ = strings.Cut(from, " ")
	if q.From, err = strconv.Atoi(from); err != nil {
		return q, fmt.Errorf("%w: the target is ID FROM, or ID FROM STATE", capability.ErrMalformed)
	}
	own, _ := header(abi.HeaderCohort)
	text, _ := header(abi.HeaderCohortEnd)
	var ended cohort.Summary
	closes := json.Unmarshal([]byte(text), &ended) == nil && q.id == ended.ID
	if q.id == "" || (q.id != own && !closes) {
		return q, fmt.Errorf("%w: a message can only read the cohort that it closes or belongs to", capability.ErrNotGranted)
	}
	return q, nil
}

// cohortFinder is the outbox of a running host.
type cohortFinder interface {
	Cohorts(queue string) *cohort.Store
}

// cohortStore returns the store that has the cohorts of the message's queue, or nil.
func (s *session) cohortStore() *cohort.Store {
	outbox, queue := s.run.Outbox()
	if f, ok := outbox.(cohortFinder); ok {
		return f.Cohorts(queue)
	}
	return nil
}

func (s *session) members(ctx context.Context, x *capability.Exchange) (a capability.Answer, err error) {
	q := x.Own.(Question)
	store := s.cohortStore()
	if store == nil {
		return a, fmt.Errorf("%w: only a running host has cohorts, and a handler of a plan cannot use them", capability.ErrUnavailable)
	}
	list, err := store.Members(ctx, q.id, q.Filter)
	switch {
	case errors.Is(err, drivers.ErrInvalid):
		return a, fmt.Errorf("%w: %w", capability.ErrMalformed, err)
	case err != nil:
		return a, fmt.Errorf("%w: %w", capability.ErrUnavailable, err)
	}
	if a.Body, err = json.Marshal(list); err == nil && !x.Reserve(len(a.Body)) {
		return capability.Answer{}, capability.ErrNoMemory
	}
	return a, err
}
