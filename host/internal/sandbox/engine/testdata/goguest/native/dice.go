//go:build wasip1

package main

import (
	crand "crypto/rand"
	"fmt"
	"hash/maphash"
	"math/rand"
	randv2 "math/rand/v2"
)

// Made before the image of a start is taken.
var early = func() map[int]bool {
	m := map[int]bool{}
	for n := range 100 {
		m[n] = true
	}
	return m
}()

// dice returns everything that a message may expect to be its own, a line each.
func dice() string {
	order := func(m map[int]bool) (s string) {
		for n := range m {
			s += fmt.Sprint(n, ",")
		}
		return s
	}
	late := map[int]bool{}
	for n := range 100 {
		late[n] = true
	}
	ready := make([]chan int, 4)
	for n := range ready {
		ready[n] = make(chan int, 1)
	}
	selected := ""
	for range 64 {
		for _, c := range ready {
			select {
			case c <- 1:
			default:
			}
		}
		select {
		case <-ready[0]:
			selected += "0"
		case <-ready[1]:
			selected += "1"
		case <-ready[2]:
			selected += "2"
		case <-ready[3]:
			selected += "3"
		}
	}
	return fmt.Sprintf("math/rand %x\nmath/rand/v2 %x\ncrypto/rand %s\nmaphash %x\nearly map %s\nlate map %s\nselect %s",
		rand.Uint64(), randv2.Uint64(), crand.Text(), maphash.String(maphash.MakeSeed(), "x"), order(early), order(late), selected)
}
