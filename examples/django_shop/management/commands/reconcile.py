from django.core.management.base import BaseCommand, CommandError
from django_shop.checkout import reconcile


class Command(BaseCommand):
    help = "Finish the work of failed requests. Run this every minute."

    def handle(self, *args: object, **options: object) -> None:
        if not reconcile():
            raise CommandError("Some orders could not be settled. The next run will retry them.")
