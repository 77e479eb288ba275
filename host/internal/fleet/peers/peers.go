// Package peers handles what concerns all hosts at a broker. It compares their reports (Survey), stores and applies
// their shared pauses and cancellations (State, Follower), and finds out what became of a message on any host (Lookup).
package peers
