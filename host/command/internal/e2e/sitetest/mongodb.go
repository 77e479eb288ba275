package sitetest

import (
	"os"
	"os/exec"
)

// StartMongoDB returns the port of a new server. Without the program, it skips the test.
func (s *Site) StartMongoDB() string {
	program := os.Getenv("GUESTHAND_TEST_MONGOD")
	if program == "" {
		s.T.Skip("needs MongoDB: make test-mongodb")
	}
	port := VacantPort(s.T)
	s.daemon(exec.Command(program, "--dbpath", s.T.TempDir(), "--bind_ip", "127.0.0.1", "--port", port, "--nounixsocket",
		"--logpath", "mongod.log"), port)
	return port
}
