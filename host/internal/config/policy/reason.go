package policy

import (
	"fmt"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// This file has every text about a decision that people read.

func attemptsExhausted(limit, failures int) string {
	return fmt.Sprintf("max attempts (%d) exhausted after failure %d", limit, failures)
}

func delaysExhausted(limit int) string {
	return fmt.Sprintf("max delays (%d) exhausted", limit)
}

func stallsExhausted(t drivers.Tally, p Policy) string {
	return fmt.Sprintf("max stalls (%d) exhausted after stall %d", max(0, p.MaxStalls), t.Stalls)
}

func tooOld(age, limit time.Duration) string {
	return fmt.Sprintf("max age (%v) exceeded at age %v", limit, short(age))
}

func retentionOver(wait, age, retention time.Duration) string {
	return fmt.Sprintf("a wait of %v at age %v would outlive the broker's retention (%v)",
		wait, short(age), retention)
}

func noHandler(job string) string {
	const maximum = 100 // a producer may send any job name
	if len(job) > maximum {
		job = job[:maximum] + "..."
	}
	if job == "" {
		return "no handler: the message names no job"
	}
	return fmt.Sprintf("no handler for job %q", job)
}

func triesExhausted(reason string, tries int) string {
	return fmt.Sprintf("%s after %d tries", reason, tries)
}

// describe puts the end of a run into words: `retry: upstream said 503`, `delay 6h0m0s`, `trap:
// unreachable`.
func describe(end abi.End) string {
	if end.Cause != abi.Returned {
		if end.Cause == "" {
			return described(abi.Retry.String(), end.Text)
		}
		return hostSaid(string(end.Cause), end.Text)
	}
	text := joined(end.Outcome.Text, end.Text)
	switch o := end.Outcome; o.Kind {
	case abi.Delay, abi.Pause:
		return described(fmt.Sprintf("%s %v", o.Kind, delayOf(o)), text)
	case abi.RetryAfter, abi.Permanent, abi.Reject:
		return described(o.Kind.String(), text)
	}
	return described(abi.Retry.String(), text)
}

// described puts word before text, unless text already begins with it.
func described(word, text string) string {
	switch {
	case text == "":
		return word
	case text == word, strings.HasPrefix(text, word+":"):
		return text
	}
	return word + ": " + text
}

// hostSaid does the same for the host's own texts, which may use the word in a sentence: `cancelled
// by an operator`.
func hostSaid(word, text string) string {
	if strings.HasPrefix(text, word+" ") {
		return text
	}
	return described(word, text)
}

// joined puts the error of an outcome number before the run's own error text, unless the text
// already contains it.
func joined(number, own string) string {
	switch {
	case number == "" || strings.Contains(own, number):
		return own
	case own == "":
		return number
	}
	return number + ": " + own
}

// short rounds an age down to whole seconds for display.
func short(age time.Duration) time.Duration {
	if age >= time.Second {
		return age.Truncate(time.Second)
	}
	return age
}
