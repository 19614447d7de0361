from sqlite_storage import SqliteStorage

from distinv.testing import StorageSuite

TestSqlite = StorageSuite.of(SqliteStorage)
