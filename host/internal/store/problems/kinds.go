package problems

import (
	"fmt"
	"slices"
)

// Severity says how soon a person must act.
type Severity string

// The severities.
const (
	Page   Severity = "page"   // work stops or is lost unless a person acts now
	Ticket Severity = "ticket" // it can wait for the morning
	Note   Severity = "note"   // it needs nothing
)

// severities has the most urgent first.
var severities = []Severity{Page, Ticket, Note}

// ParseSeverity returns the severity with this name.
func ParseSeverity(name string) (Severity, error) {
	if !slices.Contains(severities, Severity(name)) {
		return "", fmt.Errorf("%q is not a severity; use page, ticket or note", name)
	}
	return Severity(name), nil
}

// AtLeast reports whether s is as urgent as least, or more urgent.
func (s Severity) AtLeast(least Severity) bool { return s.rank() <= least.rank() }

func (s Severity) rank() int { return slices.Index(severities, s) }

// ProblemKind says what is wrong.
type ProblemKind string

// The kinds of problems. Kinds describes each.
const (
	NoHost      ProblemKind = "no-host"
	BrokerAway  ProblemKind = "broker"
	QueueFault  ProblemKind = "queue"
	Cluster     ProblemKind = "cluster"
	Restarts    ProblemKind = "restarts"
	HostAway    ProblemKind = "host"
	Restored    ProblemKind = "restored"
	Damaged     ProblemKind = "damage"
	Unread      ProblemKind = "lists"
	OtherStore  ProblemKind = "store"
	OlderHost   ProblemKind = "older-host"
	Database    ProblemKind = "database"
	WrongKey    ProblemKind = "key"
	Stuck       ProblemKind = "stuck"
	Disk        ProblemKind = "disk"
	Broken      ProblemKind = "handler"
	Deployed    ProblemKind = "deploy"
	Split       ProblemKind = "versions"
	Failing     ProblemKind = "failing"
	NoHandler   ProblemKind = "no-handler"
	Backlog     ProblemKind = "backlog"
	Unscheduled ProblemKind = "unscheduled"
	Lacking     ProblemKind = "package"
	Rehearsal   ProblemKind = "rehearsal"
	Interrupted ProblemKind = "interrupted"
	LostJournal ProblemKind = "journal"
	Refused     ProblemKind = "refused"
	Webhook     ProblemKind = "webhook"
	EventID     ProblemKind = "webhook-id"
	Schedule    ProblemKind = "schedule"
	Erasure     ProblemKind = "erasure"
	History     ProblemKind = "history"
	Unkept      ProblemKind = "results"
	Full        ProblemKind = "full"
	Evicting    ProblemKind = "eviction"
	DeadLetter  ProblemKind = "dead"
	Scripts     ProblemKind = "customers"
	Paused      ProblemKind = "paused"
	Starting    ProblemKind = "starting"
	Pending     ProblemKind = "config"
	Unsigned    ProblemKind = "signature"
	Excess      ProblemKind = "excess"
)

// Kind describes a kind of problem. Its texts are Markdown for the manual's table.
type Kind struct {
	Name     ProblemKind
	Severity Severity // the default
	Who      string   // who can fix it
	Means    string   // with the cases that have another severity
	Ends     string
}

const (
	operator = "operator"
	author   = "handler's author"
	customer = "customer"
)

// Kinds lists all kinds. Among problems of one severity, an earlier kind is more urgent.
var Kinds = []Kind{
	{NoHost, Page, operator, "no host runs on the data directory, or the one that `status` asks has not answered for 20 seconds", "it runs and answers"},
	{BrokerAway, Page, operator, "a broker or the store does not answer, or has raised an alarm", "it works"},
	{QueueFault, Page, operator, "a queue has vanished, or has another fault at its broker", "the queue works"},
	{Cluster, Page, operator, "a cluster of hosts cannot lose another one. It is a ticket if a host is missing, but the cluster can lose another", "the lost host is back, or was replaced"},
	{Restarts, Page, operator, "a host has crashed 3 times within 15 minutes. Ten starts in that time are a ticket", "15 minutes have passed, or you acknowledge it"},
	{HostAway, Ticket, operator, "another host does not answer", "it answers, or leaves the list of hosts"},
	{Restored, Page, operator, "a broker has lost its latest data, as in a restore", "an hour has passed, or you acknowledge it"},
	{Damaged, Page, operator, "a file of the broker inside a host has lost data", "a week has passed, or you acknowledge it"},
	{Unread, Ticket, operator, "a host cannot read the pauses, cancellations or erasures, and uses its last copy", "it can read them"},
	{OtherStore, Ticket, operator, "hosts share a queue, but not their store", "they have one store"},
	{OlderHost, Ticket, operator, "a host is too old for something that is in use", "it is upgraded or stopped"},
	{Database, Page, operator, "a database of handlers does not answer, is slow, or lacks what they need", "it works"},
	{WrongKey, Page, operator, "the store has values that a host cannot read with its keys", "the host has the key"},
	{Stuck, Page, operator, "a broker answers, but messages do not get on", "they get on"},
	{Disk, Page, operator, "a host's disk is full, or its ledger cannot write", "there is room"},
	{Broken, Page, author, "a job's newest module cannot be used. It is a ticket while an older version serves", "a module loads, or the handler is removed"},
	{Deployed, Ticket, operator, "the store has a wrong record of a deploy, a file is ignored for one, or a canary has left messages", "the cause is gone"},
	{Split, Ticket, operator, "hosts that share a queue keep serving different versions of a job", "they serve one version"},
	{Failing, Ticket, author, "a job's last 10 runs have failed, and their messages wait for a retry", "a run succeeds, or none has failed for 15 minutes"},
	{NoHandler, Page, author, "a queue or its messages need a job that has no handler", "it has one, or the messages are gone"},
	{Backlog, Page, operator, "messages have waited for 15 minutes. See [backlogs](#backlogs) for the milder cases", "they are worked off"},
	{Unscheduled, Ticket, operator, "a program has a periodic job that no schedule starts", "it has a schedule"},
	{Lacking, Ticket, author, "a program goes on without an installed package that it cannot import", "a new version imports it, or does not try"},
	{Rehearsal, Ticket, author, "an old module's start calls its packages with made-up values, beside a writable folder", "the module is built again"},
	{Interrupted, Ticket, operator, "messages start again and again, because their runs are cut off", "such a run has ended"},
	{LostJournal, Ticket, operator, "durable messages have started again, because their journals are gone", "an hour has passed, or you acknowledge it"},
	{Refused, Ticket, operator, "runs succeed although the host has refused a part of their work", "a new version serves, an hour has passed, or you acknowledge it"},
	{Webhook, Page, operator, "a webhook has refused a signed event. It is a ticket if a customer or a copied request can cause that", "its repeat has arrived, a day has passed, or you acknowledge it"},
	{EventID, Ticket, operator, "a webhook's events lack their id, or different events have the same id. It can be [a page or a note](messages.md#repeated-events)", "you change `id`, a week has passed, or you acknowledge it"},
	{Schedule, Page, operator, "a schedule cannot send its message. It is a ticket if only one host cannot read schedules", "it works"},
	{Erasure, Ticket, operator, "a host cannot erase a customer", "it has erased the customer"},
	{History, Ticket, operator, "runs do not reach the history", "they do"},
	{Unkept, Ticket, operator, "the store does not take results, so only one host has them", "the store has them"},
	{Full, Page, operator, "a full store refuses what runs need. It is a ticket if it drops old entries early, or refuses a deploy or a command", "it has lost nothing for ten minutes, or you acknowledge it. A customer's own share ends when it has room"},
	{Evicting, Ticket, operator, "a broker is set to delete data when it is full", "that setting is changed"},
	{DeadLetter, Ticket, author, "dead letters with one cause", "they are replayed or dropped"},
	{Scripts, Ticket, customer, "one line for all problems that have an `owner`", "they have ended"},
	{Paused, Ticket, operator, "a queue or job is paused without an end", "it is resumed"},
	{Starting, Note, author, "a job spends most of its time on starting instances", "its starts are shorter"},
	{Pending, Note, operator, "changed settings are not in force yet, or a module should be built again", "a reload, a restart or a build"},
	{Unsigned, Note, operator, "a webhook has refused requests whose signature is missing or wrong", "15 minutes have passed and a right signature has come, a week has passed, or you acknowledge it"},
	{Excess, Note, customer, "customers have more than their plan allows now", "they have less, or another plan"},
}

// rank returns the place of a kind in Kinds. Kinds of newer hosts come first.
func (k ProblemKind) rank() int {
	return slices.IndexFunc(Kinds, func(known Kind) bool { return known.Name == k })
}

// severity returns the default severity of a kind.
func (k ProblemKind) severity() Severity {
	if i := k.rank(); i >= 0 {
		return Kinds[i].Severity
	}
	return Ticket
}

// Ends says when a problem of this kind ends.
func Ends(k ProblemKind) string {
	if i := k.rank(); i >= 0 {
		return Kinds[i].Ends
	}
	return "its cause is gone"
}
