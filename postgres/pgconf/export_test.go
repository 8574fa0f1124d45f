package pgconf

var AllowedSettings = allowedSettings

var DefaultSettings = defaultSettings

var ExplainRefusal = explainRefusal

var NearestSetting = nearestSetting

func (w *Writer) OwnSettings() [][2]string {
	return w.ownSettings()
}
