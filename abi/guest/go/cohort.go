package guesthand

import (
	"encoding/json"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"
)

// Cohort describes messages that are counted together.
type Cohort struct {
	// Then is the closing message. It is sent when all members have ended. Without a payload, it has an [EndedCohort] as JSON.
	Then    Outgoing
	Name    string        // for people
	Timeout time.Duration // when the cohort ends in any case; 0: 7 days
	Hold    bool          // dead letters hold back the closing message until they are replayed or dropped
}

// OpenCohort opens a cohort if this run succeeds, and returns its id for [Outgoing.Cohort].
func OpenCohort(c Cohort) (id string, err error) {
	head, err := c.Then.head(map[string]string{"Cohort-Name": c.Name, "Cohort-Hold": strconv.FormatBool(c.Hold),
		"Cohort-Timeout": strconv.FormatInt(milliseconds(c.Timeout), 10) + "ms"})
	if err != nil {
		return "", fmt.Errorf("open a cohort: %w", err)
	}
	answer, err := Call("cohort_open", head, c.Then.Payload, 0)
	return string(answer), err
}

// Cohort returns the id of the cohort that the message is a member of, or "".
func (m *Message) Cohort() string { return m.Header("Guesthand-Cohort") }

// EndedCohort has the counts of a cohort at its end.
type EndedCohort struct {
	ID        string `json:"id"`
	Name      string `json:"name"`
	State     string `json:"state"` // done, cancelled or expired
	Total     int    `json:"total"`
	Waiting   int    `json:"waiting"`
	Succeeded int    `json:"succeeded"`
	Dead      int    `json:"dead"`
	Cancelled int    `json:"cancelled"`
}

// EndedCohort returns the cohort that the message closes, and false if it is not a closing message.
func (m *Message) EndedCohort() (c EndedCohort, ok bool) {
	err := json.Unmarshal([]byte(m.Header("Guesthand-Cohort-End")), &c)
	return c, err == nil
}

// Member is a member of a cohort.
type Member struct {
	Number  int
	State   string // waiting, succeeded, dead or cancelled
	ID, Job string
	Result  []byte `json:"result_base64"` // of its successful run
	Error   string // why it is dead
}

// CohortMembers yields the members of the cohort that this message closes or belongs to, in the order in which they were
// added. If state is not "", it yields only the members in that state. A result over 1 MiB is not kept: its member comes
// with [ErrTooLarge]. Any other error ends the sequence.
func CohortMembers(id, state string) iter.Seq2[Member, error] {
	return func(yield func(Member, error) bool) {
		for from := 0; ; {
			page, err := readMembers(id, state, from)
			if err != nil {
				yield(Member{}, err)
				return
			}
			for _, item := range page.Items {
				if !yield(item.member()) {
					return
				}
			}
			if page.Next == 0 {
				return
			}
			from = page.Next
		}
	}
}

type memberPage struct {
	Items []memberItem
	Next  int
}

type memberItem struct {
	Member
	Text     string `json:"result"`
	TooLarge bool   `json:"too_large"`
}

func readMembers(id, state string, from int) (page memberPage, err error) {
	text, err := Call("cohort_members", strings.TrimSpace(id+" "+strconv.Itoa(from)+" "+state), nil, 0)
	if err == nil {
		err = json.Unmarshal(text, &page)
	}
	return page, err
}

func (i memberItem) member() (Member, error) {
	if i.TooLarge {
		return i.Member, fmt.Errorf("the result of member %d: %w", i.Number, ErrTooLarge)
	}
	if i.Text != "" {
		i.Result = []byte(i.Text)
	}
	return i.Member, nil
}
