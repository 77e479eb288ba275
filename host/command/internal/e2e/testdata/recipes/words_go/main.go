// Words counts the words in nested lists of texts, with a message for each.
package main

import (
	"encoding/json"
	"fmt"
	"strings"

	"handler/guesthand"
)

func main() {} // needed by the compiler, never called

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) (err error) {
	if ended, ok := m.EndedCohort(); ok {
		return report(m, ended)
	}
	var text string
	if m.JSON(&text) == nil {
		return m.WriteJSON(len(strings.Fields(text)))
	}
	var parts []json.RawMessage
	if err := m.JSON(&parts); err != nil {
		return err
	}
	next := guesthand.Outgoing{Queue: m.Queue(), Job: m.Job(), Cohort: m.Cohort()}
	if next.Cohort == "" {
		if next.Cohort, err = guesthand.OpenCohort(guesthand.Cohort{Then: next, Name: "words"}); err != nil {
			return err
		}
		fmt.Fprint(m, next.Cohort)
	}
	for _, next.Payload = range parts {
		if err := guesthand.Send(next); err != nil {
			return err
		}
	}
	return nil
}

func report(m *guesthand.Message, ended guesthand.EndedCohort) error {
	words := 0
	for member, err := range guesthand.CohortMembers(ended.ID, "") {
		n := 0
		if len(member.Result) > 0 {
			err = json.Unmarshal(member.Result, &n)
		}
		if err != nil {
			return err
		}
		words += n
	}
	_, err := fmt.Fprintf(m, "%d words, %d of %d parts failed", words, ended.Dead, ended.Total)
	return err
}
