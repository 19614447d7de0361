-- A till's journal in format 2, as release 0.8.0 wrote it. Never edit this file.
PRAGMA application_id = 1146374476;
PRAGMA user_version = 2;
BEGIN TRANSACTION;
CREATE TABLE marks(
        id INTEGER PRIMARY KEY, inventory INTEGER, seq INTEGER, mark TEXT, taken_us INTEGER,
        UNIQUE(inventory, mark)
    );
INSERT INTO "marks" VALUES(1,1,1,'{"seq":1,"checksum":1631447064,"time_us":1798840456202354}',NULL);
INSERT INTO "marks" VALUES(2,1,3,'{"seq":3,"checksum":2596117119}',1798840456219411);
CREATE TABLE receipts(
        id INTEGER PRIMARY KEY AUTOINCREMENT, number TEXT UNIQUE, sale TEXT, stamp TEXT, state TEXT,
        inventory INTEGER, checked_seq INTEGER, progress TEXT, revision INTEGER, saved_us INTEGER
    );
INSERT INTO "receipts" VALUES(1,'1','{"lines":{"MUG":2}}','{"local_us":1798840456248176,"run":"ca73855b-d8f1-47e8-bb36-66a2ea942079","booted_us":1798825169039205}','closed',1,4,'{"time_us":1798840456248176,"trace":{"movements":[{"seq":4,"units":{"MUG":2}}]}}',0,1798840456389261);
INSERT INTO "receipts" VALUES(2,'2','{"lines":{"MUG":1},"is_return":true,"original":"distinv-till:till-1:1"}','{"local_us":1798840456275522,"run":"ca73855b-d8f1-47e8-bb36-66a2ea942079","booted_us":1798825169039203}','closed',1,5,'{"time_us":1798840456275522,"trace":{"movements":[{"seq":5,"units":{"MUG":1},"reverses":4}]}}',0,1798840456400037);
INSERT INTO "receipts" VALUES(3,'3','{"lines":{"VASE":3}}','{"local_us":1798840456295504,"run":"ca73855b-d8f1-47e8-bb36-66a2ea942079","booted_us":1798825169039205}','due',1,6,'{"time_us":1798840456295504,"trace":{"movements":[{"seq":6,"units":{"VASE":3}}]},"is_void":true,"corrects_rest":true,"was_short":true}',1,1798840456402519);
INSERT INTO "receipts" VALUES(4,'4','{"lines":{"LAMP":1}}','{"local_us":1798840456315514,"run":"ca73855b-d8f1-47e8-bb36-66a2ea942079","booted_us":1798825169039204}','waiting',1,7,'{"time_us":1798840456315514,"trace":{},"wait":{"waits_for":"catalog","reason":"''LAMP'': unknown item. Add it to the catalog, or call `dismiss`.","situation":"0e5d3f2defa50059"}}',0,1798840456410669);
INSERT INTO "receipts" VALUES(5,'5','{"lines":{"BAG":1}}','{"local_us":1798840456339576,"run":"ca73855b-d8f1-47e8-bb36-66a2ea942079","booted_us":1798825169039203}','closed',1,9,'{"time_us":1798840456339576,"trace":{},"is_dismissed":true}',1,1798840456474505);
INSERT INTO "receipts" VALUES(6,'7','{"lines":{"MUG":1}}','{"local_us":1798840456359478,"run":"ca73855b-d8f1-47e8-bb36-66a2ea942079","booted_us":1798825169039205}','closed',1,10,'{"time_us":1798840456359478,"trace":{"movements":[{"seq":9,"units":{"MUG":1}}],"corrections":[{"seq":10,"units":{"MUG":1},"reverses":9}]},"is_void":true,"corrects_rest":true}',1,1798840456490158);
INSERT INTO "receipts" VALUES(7,'6','{"lines":{"MUG":1}}','{"local_us":1798840456495760,"is_measured":true,"contact_us":1798840456486232,"run":"ca73855b-d8f1-47e8-bb36-66a2ea942079","booted_us":1798825169039218,"stated_us":1798840456495735}','new',1,10,'{}',0,0);
CREATE TABLE till(name TEXT, location TEXT, cluster TEXT, position TEXT, clock TEXT);
INSERT INTO "till" VALUES('till-1','main','','{"last":{"seq":10,"checksum":1340397195},"began_us":1798840456202354}','{"local_us":1798840456490158,"is_measured":true,"contact_us":1798840456486232,"run":"ca73855b-d8f1-47e8-bb36-66a2ea942079","booted_us":1798825169039209}');
CREATE TABLE version(previous BLOB, current BLOB);
INSERT INTO "version" VALUES(X'FF76657273696F6EF202138E0F03D088BA16381018320068',X'FF76657273696F6ED21BADDCEE4DD239B940F2316192337C');
CREATE INDEX receipts_by_state ON receipts(state);
DELETE FROM "sqlite_sequence";
INSERT INTO "sqlite_sequence" VALUES('receipts',7);
COMMIT;
