// Package peers has what concerns all hosts at a broker. It compares their reports (Survey), keeps and applies their
// pauses and cancellations (State, Follower), and finds out what became of a message on any of them (Lookup).
package peers
