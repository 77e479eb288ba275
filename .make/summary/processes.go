package summary

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// processes is the tree of all processes at one moment.
type processes struct {
	seconds  map[int]float64 // the CPU time of a process, with that of the children that it has waited for
	children map[int][]int
	place    func(pid int) string // its working directory and its arguments
}

// total returns the CPU time of a process and all its descendants.
func (p processes) total(pid int) float64 {
	sum := p.seconds[pid]
	for _, child := range p.children[pid] {
		sum += p.total(child)
	}
	return sum
}

// readProcesses finds nothing on a system without /proc. It leaves out a process that ends meanwhile.
func readProcesses() processes {
	// The fields of /proc/PID/stat, counted from the one after the program's name, and the unit of the times.
	const parentField, firstTime, times, ticksPerSecond = 1, 11, 4, 100
	all := processes{seconds: map[int]float64{}, children: map[int][]int{}, place: placeOf}
	folders, _ := os.ReadDir("/proc")
	for _, folder := range folders {
		pid := number(folder.Name())
		if pid == 0 {
			continue
		}
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if err != nil || len(fields) < firstTime+times {
			continue
		}
		parent := number(fields[parentField])
		all.children[parent] = append(all.children[parent], pid)
		for _, ticks := range fields[firstTime : firstTime+times] {
			all.seconds[pid] += float64(number(ticks)) / ticksPerSecond
		}
	}
	return all
}

// placeOf ignores errors, because the process may have ended.
func placeOf(pid int) string {
	dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", pid))
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return dir + " " + string(args)
}

// number returns 0 for a text that is none.
func number(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}
