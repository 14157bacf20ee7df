package session

// noteSuspension records what a master's answer to a hello says about the volume's suspension.
// Other refusals say nothing, as a master that does not lead sends them.
func (s *Session) noteSuspension(suspended bool, refusal error) {
	if !suspended && refusal != nil {
		return
	}
	s.mu.Lock()
	isNews := s.suspension == nil && suspended && s.welcome != nil
	s.suspension = refusal
	s.mu.Unlock()
	if isNews {
		s.cfg.Log.Warn("programs wait", "err", refusal)
	}
}

// Suspension returns the leader's refusal while the volume is suspended, or nil. Calls wait.
func (s *Session) Suspension() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.suspension
}
