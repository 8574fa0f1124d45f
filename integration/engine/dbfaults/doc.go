// Package dbfaults checks that the endpoint never returns a wrong response, especially while its
// database fails. The tests use real PostgreSQL and the etcd API, and log how many attempts they
// made. The package has only tests.
//
//	DBFAULTS_ENGINE=kine     the engine to try; native if not set. kine fails most of these tests: that they can fail.
//	DBFAULTS_TRIES=100       lists during which database sessions are killed
//	DBFAULTS_KILLS=30        database sessions, or servers, killed under writers
//	DBFAULTS_CUTS=14         commits whose wait for the standby is cut short
//	DBFAULTS_SEQUENCES=12    random sequences of operations with restarts of the engine
//	DBFAULTS_SECONDS=3       duration of continuous activities
//	DBFAULTS_SEED            of the random choices; each test prints its own
//	DBFAULTS_LOG=1           what the engine logs, on standard error
package dbfaults
