"""Reprs identify an object, start nothing and show no secret."""

from distinv import Cluster, InventoryClient, InventoryStore, new_key, sync
from distinv.credentials import make_claims
from distinv.wire.key_file import load_key
from distinv.wire.keyring import make_credential


def test_reprs_omit_keys_and_credentials(tmp_path):
    key = new_key()
    credential = make_credential(load_key(key), make_claims("till-7", may="till"))
    assert repr(credential) == f"<Credential {credential.claims!r}>"
    client = InventoryClient("shop", key=credential)
    assert repr(client) == "<InventoryClient 'shop' name='till-7' unopened>"
    server = Cluster("shop", data_dir=tmp_path, server_name="one", key=key)
    assert repr(server) == "<Cluster 'shop' server_name='one'>"


def test_repr_of_blocking_client_shows_its_state(distinv_inventory):
    assert repr(distinv_inventory) == "<sync.InventoryClient 'shop' name='till' open>"
    client = sync.PartitionedClient(["a", "b"])
    assert repr(client).startswith("<sync.PartitionedClient [<InventoryClient 'a' name='' unopened")
    client.close()
    assert repr(client).count("closed") == 2


def test_repr_of_closed_store():
    with InventoryStore() as store:
        store.put_item("MUG")
    assert repr(store) == "<InventoryStore ':memory:' seq=1>"
