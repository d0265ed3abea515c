"""redis-om for Python: models as hashes. Its queries and JSON models need Redis's modules."""

from redis_om import HashModel

from harness import connect, serve
from protocol import expect


class Customer(HashModel, index=True):
    name: str
    age: int

    class Meta:
        database = connect(decode_responses=True)


def a_model_is_saved_updated_and_deleted():
    ada = Customer(name="Ada", age=36).save()
    expect(Customer.get(ada.pk), ada)
    ada.update(age=37)
    expect(Customer.get(ada.pk).age, 37)
    ada.expire(100)
    expect(0 < Customer.db().ttl(ada.key()) <= 100, True)
    expect(Customer.delete(ada.pk), 1)
    return 7


def models_are_added_in_bulk_and_listed():
    customers = Customer.add([Customer(name="Bo", age=age) for age in range(50)])
    expect(set(Customer.all_pks()), {customer.pk for customer in customers})
    Customer.delete_many(customers)
    expect(list(Customer.all_pks()), [])
    return 102


serve(a_model_is_saved_updated_and_deleted, models_are_added_in_bulk_and_listed)
