"""Runs a library that maps or locks its files in one pod of a shared volume; see TestStoresInTwoPods.

stores.py write STORE DIR POD ACKED STOP    adds keys until the file STOP exists, and lists them in ACKED
stores.py check STORE DIR ACKED...          fails unless the store has all of those keys
"""
import collections, os, random, sys, time


# Each store is a generator function that opens it, and yields the functions put and keys.
def sqlite(path, journal):
    import sqlite3
    db = sqlite3.connect(path + "/db", timeout=2, isolation_level=None)
    try:
        db.execute("pragma journal_mode=" + journal)
        db.execute("create table if not exists t (k integer primary key, v blob)")

        def keys():
            assert db.execute("pragma integrity_check").fetchall() == [("ok",)]
            return [k for k, in db.execute("select k from t")]
        yield lambda k: db.execute("insert into t values (?, randomblob(300))", (k,)), keys
    finally:
        db.close()


def lmdb(path):
    import lmdb
    with lmdb.open(path) as env:
        def put(k):
            with env.begin(write=True) as txn:
                txn.put(b"%d" % k, b"v")
        yield put, lambda: [int(k) for k, _ in env.begin().cursor()]


def tdb(path):
    import tdb
    db = tdb.Tdb(path + "/db", 0, tdb.DEFAULT, os.O_RDWR | os.O_CREAT)

    def put(k):
        db.transaction_start()
        db[b"%d" % k] = b"v"
        db.transaction_commit()
    try:
        yield put, lambda: [int(k) for k in db.keys()]
    finally:
        db.close()


def gdbm(path):
    import dbm.gnu
    with dbm.gnu.open(path + "/db", "c") as db:
        def put(k):
            db[b"%d" % k] = b"v"
            db.sync()
        yield put, lambda: [int(k) for k in db.keys()]


def berkeleydb(path):
    from bsddb3 import db as bdb
    env = bdb.DBEnv()
    try:
        env.open(path, bdb.DB_CREATE | bdb.DB_INIT_MPOOL | bdb.DB_INIT_CDB)
        db = bdb.DB(env)
        db.open("db", dbtype=bdb.DB_BTREE, flags=bdb.DB_CREATE)

        def put(k):
            db.put(b"%d" % k, b"v")
            db.sync()
        yield put, lambda: [int(k) for k in db.keys()]
        db.close()
    finally:
        env.close()


def leveldb(path):
    import plyvel
    db = plyvel.DB(path, create_if_missing=True)
    try:
        yield lambda k: db.put(b"%d" % k, b"v", sync=True), lambda: [int(k) for k, _ in db]
    finally:
        db.close()


def hdf5(path):
    import h5py
    with h5py.File(path + "/db.h5", "a") as f:
        def put(k):
            f[str(k)] = [k]
            f.flush()
        yield put, lambda: [int(f[k][0]) for k in f]


def xapian(path):
    import xapian
    db = xapian.WritableDatabase(path, xapian.DB_CREATE_OR_OPEN)

    def put(k):
        db.replace_document(k, xapian.Document())
        db.commit()
    try:
        yield put, lambda: [p.docid for p in db.postlist("")]
    finally:
        db.close()


def numpy(path):
    import numpy
    name = path + "/array"
    array = numpy.memmap(name, "u1", "r+" if os.path.exists(name) else "w+", shape=1 << 20)

    def put(k):
        array[k] = 1
        array.flush()
    yield put, lambda: array.nonzero()[0].tolist()


STORES = {"sqlite-wal": lambda path: sqlite(path, "wal"), "sqlite-rollback": lambda path: sqlite(path, "delete"),
          **{f.__name__: f for f in (lmdb, tdb, gdbm, berkeleydb, leveldb, hdf5, xapian, numpy)}}


def write(store, path, pod, acked, stop):
    """Like a server, it keeps the store open for a while, and starts over after an error."""
    errors, key = collections.Counter(), int(pod)
    with open(acked, "a", buffering=1) as out:
        while not os.path.exists(stop):
            try:
                for put, _ in store(path):
                    for _ in range(random.randint(1, 8)):
                        key += 2
                        put(key)
                        print(key, file=out)
                        time.sleep(0.05)
            except Exception as e:
                errors[str(e).replace(path, "")[-70:]] += 1
            time.sleep(random.random() / 2)
    print(dict(errors.most_common(2)))


def check(store, path, *acked):
    want = [{int(k) for k in open(name)} for name in acked]
    for _, keys in store(path):
        lost = set.union(*want) - set(keys())
    print("acknowledged:", *map(len, want), "lost:", len(lost))
    sys.exit(bool(lost))


{"write": write, "check": check}[sys.argv[1]](STORES[sys.argv[2]], *sys.argv[3:])
