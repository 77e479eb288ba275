package admin

import "time"

// Patient lets a stop wait for open requests, however slow the machine is.
func Patient(s *Server) { s.stopWithin = time.Minute }
