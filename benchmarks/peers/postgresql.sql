-- Ships an order as distinv does, in one function call and thus one transaction. The order is atomic,
-- records each line in the ledger, and takes effect once per key.

create table stock (
    sku text primary key,
    on_hand bigint not null,
    reserved bigint not null default 0
) with (fillfactor = 70);  -- Updated rows stay on their page, so no index has to change.

create table orders (
    id bigint generated always as identity,
    key text primary key,
    at timestamptz not null default now()
);

create table ledger (
    order_id bigint not null,
    sku text not null,
    delta bigint not null,
    on_hand_after bigint not null,
    primary key (order_id, sku)
);

create function ship(order_key text, skus text[], quantities bigint[]) returns bigint
language plpgsql as $$
declare
    new_id bigint;
    shipped_count bigint;
begin
    insert into orders (key) values (order_key) on conflict do nothing returning id into new_id;
    if new_id is null then  -- This is a retry of an order that was already shipped.
        return (select id from orders where key = order_key);
    end if;
    if cardinality(skus) > 1 then  -- Lock rows in a fixed order to avoid deadlocks.
        perform from stock where sku = any (skus) order by sku for update;
    end if;
    with shipped as (
        update stock set on_hand = on_hand - line.quantity
        from unnest(skus, quantities) as line (sku, quantity)
        where stock.sku = line.sku and on_hand - reserved >= line.quantity
        returning stock.sku, line.quantity, on_hand
    )
    insert into ledger (order_id, sku, delta, on_hand_after)
    select new_id, sku, -quantity, on_hand from shipped;
    get diagnostics shipped_count = row_count;
    if shipped_count < cardinality(skus) then
        raise exception 'insufficient stock';  -- This rolls back the whole order.
    end if;
    return new_id;
end
$$;

-- A transaction holds its row locks until a standby has synced it, which blocks other orders for the
-- same item. This variant commits the order asynchronously, releasing the locks, and then waits for
-- an empty synchronous commit. That syncs both transactions, so the response is just as durable.
-- However, other sessions may meanwhile see data that a crash can still undo.
create procedure ship_early(order_key text, skus text[], quantities bigint[], inout order_id bigint)
language plpgsql as $$
begin
    order_id := ship(order_key, skus, quantities);
    set local synchronous_commit = off;
    commit;
    perform pg_logical_emit_message(true, '', '');  -- A commit only waits if it wrote something.
end
$$;
