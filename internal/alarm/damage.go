package alarm

import "time"

// Data is the state of a data node's copy of the data.
type Data struct {
	// Damaged describes its known damage. Undamaged is the message for when that has disappeared without
	// a repair. Both are nil while it isn't known, as during a clone.
	Damaged, Undamaged *Facts
	// Repair describes the last repair, which was at RepairedAt; zero: there was none.
	Repair     Facts
	RepairedAt time.Time
}

// updateDamage records damage and repairs. A repair is recognized by its time, so it is reported even
// if no check saw the damage. If the new copy is damaged again, that waits for the next check.
func (a *alarmState) updateDamage(d Data, now time.Time) {
	c := a.Conditions[Damage]
	switch {
	case d.RepairedAt.After(a.Repaired) && !d.RepairedAt.Before(a.Began):
		a.Repaired = d.RepairedAt
		if !c.Open {
			c.From = d.RepairedAt
			c.Count++
		}
		*c = condition{From: c.From, Until: d.RepairedAt, Count: c.Count + 1, Facts: d.Repair}
	case d.Damaged != nil:
		a.update(Damage, d.Damaged, nil, now)
	case d.Undamaged != nil && c.Open:
		a.update(Damage, nil, nil, now)
		c.Facts.Headline, c.Facts.Do = d.Undamaged.Headline, d.Undamaged.Do
	}
}
