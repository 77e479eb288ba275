package admit

import "maps"

// ForgetCustomer removes a customer's messages from the list of put-back messages.
func (r *Room) ForgetCustomer(customer string) {
	r.away.mu.Lock()
	defer r.away.mu.Unlock()
	maps.DeleteFunc(r.away.all, func(_ string, a Away) bool { return a.Customer == customer })
}
